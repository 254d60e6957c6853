// Package packaging has the files that Kilonova's packages install beside the program.
package packaging

import (
	"embed"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Sources has the files of this directory.
//
//go:embed nfpm.yaml kilonova.hcl apparmor completions firewalld selinux systemd ufw
var Sources embed.FS

// PostInstall is the shell script that puts the files into effect. It restarts a running agent.
//
//go:embed scripts/postinstall
var PostInstall string

// File is a file of a package.
type File struct {
	Path string
	Data []byte
	// Editable says that the operator may have changed the file, so that it must not be replaced.
	Editable bool
}

// Files returns the files of a package of the kind "deb" or "rpm", without the program and its licence.
func Files(kind string) ([]File, error) {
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
		if outside || c.Packager != "" && c.Packager != kind {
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
