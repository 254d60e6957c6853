// Package packaging has the files that Kilonova's packages install beside the program.
package packaging

import (
	"embed"
	"io/fs"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Sources has the files of this directory.
//
//go:embed nfpm.yaml kilonova.hcl apparmor completions firewalld grafana prometheus selinux systemd ufw
var Sources embed.FS

// PostInstall is the shell script that puts the files into effect. It restarts a running agent.
//
//go:embed scripts/postinstall
var PostInstall string

// Kind is a format of packages.
type Kind string

// The kinds of packages, as nfpm.yaml names them.
const (
	Deb Kind = "deb"
	RPM Kind = "rpm"
)

// KindOf returns the kind of packages that a machine uses.
func KindOf(root fs.FS) Kind {
	if _, err := fs.Stat(root, "etc/debian_version"); err == nil {
		return Deb
	}
	return RPM
}

// Install returns the command that installs the packages deb or rpm.
func (k Kind) Install(deb, rpm string) string {
	if k == Deb {
		return "apt-get install -y " + deb
	}
	return "dnf install -y " + rpm
}

// File is a file of a package.
type File struct {
	Path string
	Data []byte
	// Editable says that the operator may have changed the file, so that it must not be replaced.
	Editable bool
}

// Files returns the files of a package, without the program and its licence.
func Files(kind Kind) ([]File, error) {
	var manifest struct {
		Contents []struct{ Src, Dst, Type, Packager string }
	}
	text, err := Sources.ReadFile("nfpm.yaml")
	if err == nil {
		err = yaml.Unmarshal(text, &manifest)
	}
	if err != nil {
		return nil, err
	}
	var all []File
	for _, c := range manifest.Contents {
		outside := strings.HasPrefix(c.Src, "../") || strings.HasPrefix(c.Src, "$")
		if outside || c.Packager != "" && Kind(c.Packager) != kind {
			continue
		}
		data, err := Sources.ReadFile(c.Src)
		if err != nil {
			return nil, err
		}
		all = append(all, File{Path: c.Dst, Data: data, Editable: strings.HasPrefix(c.Type, "config")})
	}
	return all, nil
}
