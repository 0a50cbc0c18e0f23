package main

import (
	"bytes"
	"crypto/md5" // #nosec G501 -- the format of md5sums
	"embed"
	"fmt"
	"path"
	"regexp"
	"strings"
	"time"
)

var (
	//go:embed debian/control
	controlFormat string
	//go:embed debian/copyright
	copyright []byte
	//go:embed debian/postinst debian/prerm debian/postrm
	scripts embed.FS
)

const maintainer = "The dialkv authors <dialkv@users.noreply.github.com>"

// settings is the directory of files that users edit, and that an upgrade therefore keeps.
const settings = "etc/dialkv/"

// deb returns the Debian package with the files of an archive, as deb(5) describes it.
func (r release) deb(arch string, content []file) ([]byte, error) {
	installed, err := r.installed(content)
	if err != nil {
		return nil, err
	}
	control, err := r.control(arch, installed)
	if err != nil {
		return nil, err
	}
	head, err := tarred(control, r.time)
	if err != nil {
		return nil, err
	}
	data, err := tarred(installed, r.time)
	if err != nil {
		return nil, err
	}
	out := bytes.NewBufferString("!<arch>\n")
	for _, f := range []file{{"debian-binary", 0, []byte("2.0\n")}, {"control.tar.gz", 0, head}, {"data.tar.gz", 0, data}} {
		fmt.Fprintf(out, "%-16s%-12d%-6d%-6d%-8s%-10d`\n%s", f.name, r.time.Unix(), 0, 0, "100644", len(f.data), f.data)
		if len(f.data)%2 == 1 {
			out.WriteByte('\n')
		}
	}
	return out.Bytes(), nil
}

// control returns the files that tell dpkg about the installed ones.
func (r release) control(arch string, installed []file) ([]file, error) {
	size, sums, kept := 0, "", ""
	for _, f := range installed {
		size += len(f.data)
		if strings.HasPrefix(f.name, settings) {
			kept += "/" + f.name + "\n"
		} else {
			sums += fmt.Sprintf("%x  %s\n", md5.Sum(f.data), f.name) // #nosec G401
		}
	}
	files, err := readAll(scripts, ".")
	for i := range files {
		files[i].name, files[i].mode = path.Base(files[i].name), 0o755
	}
	return append(files,
		file{"control", 0o644, fmt.Appendf(nil, controlFormat, debianVersion(r.version()), arch, maintainer, (size+1023)/1024)},
		file{"md5sums", 0o644, []byte(sums)},
		file{"conffiles", 0o644, []byte(kept)},
	), err
}

// installed returns the files of an archive where Debian has them, and those that Debian requires.
func (r release) installed(content []file) ([]file, error) {
	changes, err := compressed(r.debianChanges())
	if err != nil {
		return nil, err
	}
	files := []file{
		{"usr/share/doc/dialkv/copyright", 0o644, copyright},
		{"usr/share/doc/dialkv/changelog.gz", 0o644, changes},
	}
	for _, f := range content {
		if f.name = installedName(f.name); f.name == "" {
			continue
		}
		switch {
		case strings.HasSuffix(f.name, ".gz"):
			if f.data, err = compressed(f.data); err != nil {
				return nil, err
			}
		case strings.HasSuffix(f.name, ".service"):
			f.data = bytes.ReplaceAll(f.data, []byte("/usr/local/bin/"), []byte("/usr/bin/"))
		}
		files = append(files, f)
	}
	return files, nil
}

// installedName returns where Debian has a file of an archive, or "" if the package does not need
// it.
func installedName(name string) string {
	switch dir, base := path.Split(name); dir {
	case "bin/":
		return "usr/bin/" + base
	case "man/":
		return "usr/share/man/man1/" + base + ".gz"
	case "completions/":
		return map[string]string{
			"kvctl.bash": "usr/share/bash-completion/completions/kvctl",
			"_kvctl":     "usr/share/zsh/vendor-completions/_kvctl",
			"kvctl.fish": "usr/share/fish/vendor_completions.d/kvctl.fish",
		}[base]
	case "deploy/systemd/":
		return map[string]string{
			"dialkv.service":  "usr/lib/systemd/system/dialkv.service",
			"dialkv.sysusers": "usr/lib/sysusers.d/dialkv.conf",
			"dialkv.yaml":     settings + "dialkv.yaml",

			"dialkv-backup.service": "usr/lib/systemd/system/dialkv-backup.service",
			"dialkv-backup.timer":   "usr/lib/systemd/system/dialkv-backup.timer",
		}[base]
	}
	if name == "LICENSE" {
		return "" // Debian has the text of this license
	}
	return "usr/share/doc/dialkv/" + name
}

// debianChanges returns the changelog in the format of Debian. It refers to the one of the release.
func (r release) debianChanges() []byte {
	return fmt.Appendf(nil, "dialkv (%s) unstable; urgency=medium\n\n  * CHANGELOG.md describes the release.\n\n -- %s  %s\n",
		debianVersion(r.version()), maintainer, r.time.Format(time.RFC1123Z))
}

var commitsSince = regexp.MustCompile(`-(\d+-g[0-9a-f]+)`)

// debianVersion returns a version that Debian sorts as meant: 0.1.0-rc.1 is before 0.1.0, and
// 0.1.0-dev-3-gabcdef, the third commit, is before both. 0.1.0-dirty is between that commit and the next.
func debianVersion(version string) string {
	version = strings.Replace(version, "-dirty", "+0.dirty", 1)
	return strings.ReplaceAll(commitsSince.ReplaceAllString(version, "+$1"), "-", "~")
}
