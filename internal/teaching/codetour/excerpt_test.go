package codetour

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var excerptSection = regexp.MustCompile(`(?s)<!-- excerpt: (\S+) ([^\n]+) -->\n.*?<!-- end -->`)

// withExcerpts returns a chapter with the current text of its excerpts. Their paths start at dir.
func withExcerpts(dir, chapter string) (_ string, failed error) {
	chapter = excerptSection.ReplaceAllStringFunc(chapter, func(section string) string {
		m := excerptSection.FindStringSubmatch(section)
		path, names := m[1], m[2]
		code, err := excerpt(filepath.Join(dir, path), strings.Fields(names))
		if err != nil {
			failed = err
		}
		return fmt.Sprintf("<!-- excerpt: %s %s -->\n```go\n%s\n```\n\nFrom [%[1]s](../%[1]s)\n<!-- end -->", path, names, code)
	})
	return chapter, failed
}

// excerpt returns declarations of a file with their comments. A method is named like Replica.Read.
func excerpt(path string, names []string) (string, error) {
	all, err := declarations(path)
	if err != nil {
		return "", err
	}
	var texts []string
	for _, name := range names {
		text, ok := all[name]
		if !ok {
			return "", fmt.Errorf("%s does not declare %s", path, name)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, "\n\n"), nil
}

// declarations returns the text of each top-level declaration of a file, by its name.
func declarations(path string) (map[string]string, error) {
	source, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	textOf := func(doc *ast.CommentGroup, node ast.Node) string {
		begin := node.Pos()
		if doc != nil {
			begin = doc.Pos()
		}
		return string(source[files.Position(begin).Offset:files.Position(node.End()).Offset])
	}
	all := map[string]string{}
	for _, decl := range file.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			all[funcName(decl)] = textOf(decl.Doc, decl)
		case *ast.GenDecl:
			for _, spec := range decl.Specs {
				name, doc := specName(spec)
				all[name] = textOf(decl.Doc, decl)
				if decl.Lparen.IsValid() { // only this member of the group, without its indentation
					all[name] = strings.ReplaceAll(textOf(doc, spec), "\n\t", "\n")
				}
			}
		}
	}
	return all, nil
}

func funcName(f *ast.FuncDecl) string {
	if f.Recv != nil {
		for node := range ast.Preorder(f.Recv.List[0].Type) {
			if receiver, ok := node.(*ast.Ident); ok {
				return receiver.Name + "." + f.Name.Name
			}
		}
	}
	return f.Name.Name
}

// specName returns the name and the comment of a type, a constant or a variable. It returns "" for an import.
func specName(spec ast.Spec) (string, *ast.CommentGroup) {
	switch spec := spec.(type) {
	case *ast.TypeSpec:
		return spec.Name.Name, spec.Doc
	case *ast.ValueSpec:
		return spec.Names[0].Name, spec.Doc
	}
	return "", nil
}

func TestExcerptsAreTakenByName(t *testing.T) {
	const source = "package p\n\n// T is a type.\ntype T[E any] int\n\nvar (\n\t// A is one.\n\tA = 1\n\tB = 2\n)\n\n" +
		"func F() {}\n\n// F is a method.\nfunc (t *T[E]) F() {\n\t// why\n}\n"
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "p.go"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	const begin, end = "Before.\n<!-- excerpt: p.go T.F A T F -->\n", "<!-- end -->\nAfter.\n"
	const want = "```go\n// F is a method.\nfunc (t *T[E]) F() {\n\t// why\n}\n\n// A is one.\nA = 1\n\n" +
		"// T is a type.\ntype T[E any] int\n\nfunc F() {}\n```\n\nFrom [p.go](../p.go)\n"
	if got, err := withExcerpts(dir, begin+"outdated\n"+end); err != nil || got != begin+want+end {
		t.Errorf("got %v and\n%s", err, got)
	}
	for _, missing := range []string{"p.go G", "q.go F"} {
		if _, err := withExcerpts(dir, "<!-- excerpt: "+missing+" -->\n"+end); err == nil {
			t.Errorf("%s was accepted", missing)
		}
	}
}
