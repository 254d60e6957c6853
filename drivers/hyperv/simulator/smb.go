package simulator

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

const (
	mappingClass = "MSFT_SmbMapping"

	badNetworkName wmi.Code = 0x80070043
	logonFailure   wmi.Code = 0x8007052E
)

type share struct{ dir, user, password string }

// AddShare serves a directory as \\SERVER\SHARE. A share with a user must be mapped before its files
// can be opened.
func (h *Host) AddShare(unc, dir, user, password string) {
	h.locked(func() { h.shares[strings.ToLower(unc)] = share{dir, user, password} })
}

func (h *Host) mapShare(c *call) error {
	unc := strings.ToLower(c.text("RemotePath"))
	s, found := h.shares[unc]
	if !found && !h.config.AnyStorage {
		return comError(badNetworkName, "the network name cannot be found")
	}
	if s.user != "" && (c.text("UserName") != s.user || c.text("Password") != s.password) {
		return comError(logonFailure, "the user name or password is incorrect")
	}
	c.out["CreatedMapping"] = embedded(h.store(mappingClass, props{
		"LocalPath": c.text("LocalPath"), "RemotePath": c.text("RemotePath"), "Status": 0, "unc": unc,
	}))
	return nil
}

func (h *Host) unmapShare(c *call) error {
	h.unstore(func(o *object) bool { return o == c.target })
	return nil
}

// localPath returns the path on this machine of a file that Hyper-V opens, and whether it is on a share.
func (h *Host) localPath(name string) (path string, shared bool, err error) {
	parts := strings.Split(name, `\`)
	if len(parts) < 5 || parts[0]+parts[1] != "" {
		if !filepath.IsAbs(name) {
			return "", false, failure(fileNotFound, "%q is not an absolute path", name)
		}
		return filepath.Clean(name), false, nil
	}
	unc := strings.ToLower(strings.Join(parts[:4], `\`))
	s, found := h.shares[unc]
	switch {
	case !found && h.config.AnyStorage:
		path, err = h.invent(filepath.Join(parts[2:]...))
		return path, true, err
	case !found:
		return "", true, failure(badNetworkName, "the network name of %s cannot be found", name)
	case s.user != "" && h.stored(mappingClass, "unc", unc) == nil:
		return "", true, failure(logonFailure, "access to %s is denied", name)
	}
	return filepath.Join(s.dir, filepath.Join(parts[4:]...)), true, nil
}

// invent returns the path of a disk of 1 GiB that stands for a file on an unknown share.
func (h *Host) invent(name string) (path string, err error) {
	if h.scratch == "" {
		if h.scratch, err = os.MkdirTemp("", "hyperv-simulator-"); err != nil {
			return "", err
		}
	}
	path = filepath.Join(h.scratch, filepath.Clean(string(filepath.Separator)+name))
	if _, err := os.Stat(path); err == nil || filepath.Ext(path) == ".avhdx" {
		return path, nil
	}
	return path, h.newDisk(path, 1<<30, "")
}
