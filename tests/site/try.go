package site

import (
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"html/template"
	"io/fs"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/web"
)

//go:embed try.html
var tryText string

var tryTemplate = template.Must(template.New("try").Parse(tryText))

// partSize is the size of a file of the program in bytes. The page shows its progress after each.
const partSize = 1 << 20

// try writes the page on which users try things, and the program in files that it loads as scripts: a page
// that was opened as a file can read no others.
func (b *builder) try(p Program) error {
	text := []byte(base64.StdEncoding.EncodeToString(p.Packed))
	version := fmt.Sprintf("?%08x", crc32.ChecksumIEEE(p.Packed)) // keeps browsers from mixing parts of two programs
	var files []string
	for part := range slices.Chunk(text, partSize) {
		name := fmt.Sprintf("program/%02d.js", len(files)+1)
		if err := b.write(name, fmt.Appendf(nil, "part(%q);\n", part)); err != nil {
			return err
		}
		files = append(files, name+version)
	}
	if err := b.write("program/licenses.txt", p.Licenses); err != nil {
		return err
	}
	homework, err := json.Marshal(p.Homework) // escapes <, so no text can end the script
	if err != nil {
		return fmt.Errorf("site: %w", err)
	}
	prelude := fmt.Appendf(nil, "globalThis.homework = JSON.stringify(%s);\n%s", homework, p.Exec)
	page, err := tryPage(prelude, files, (len(text)+500_000)/1_000_000)
	if err != nil {
		return err
	}
	return b.write("try.html", page)
}

// tryPage returns the page of a cluster, web/src/index.html, with a section that loads the program. The
// worker runs prelude before its own script.
func tryPage(prelude []byte, files []string, size int) ([]byte, error) {
	var intro strings.Builder
	if err := tryTemplate.Execute(&intro, map[string]any{"Files": strings.Join(files, " "), "Size": size}); err != nil {
		return nil, fmt.Errorf("site: %w", err)
	}
	text := make(map[string]string)
	for _, name := range []string{"index.html", "page.css", "icon.svg", "try.js", "worker.js"} {
		file, err := fs.ReadFile(web.Files(), name)
		if err != nil {
			return nil, fmt.Errorf("site: %w", err)
		}
		text[name] = string(file)
	}
	icon := "data:image/svg+xml;base64," + base64.StdEncoding.EncodeToString([]byte(text["icon.svg"]))
	page := strings.NewReplacer(
		"<title>dialkv</title>", "<title>Try it yourself · dialkv</title>",
		`<link rel="stylesheet" href="page.css">`, "<style>"+text["page.css"]+"</style>",
		`href="icon.svg"`, `href="`+icon+`"`,
		`<script type="module" src="page.js"></script>`+"\n", "",
		`<body>`, `<body class="local">`,
		`connecting…`, ``,
		`<label class="theme">`, `<label class="theme">Time passes <select id="speed"><option value="1">as usual</option><option value="5">5 × as fast</option></select></label>`+"\n  "+`<label class="theme">`,
		`<main id="main">`, intro.String()+`<main id="main" hidden>`,
		`</body>`, `<script type="text/plain" id="worker">`+string(prelude)+text["worker.js"]+
			"</script>\n<script>"+text["try.js"]+"</script>\n</body>",
	).Replace(text["index.html"])
	return []byte(page), nil
}
