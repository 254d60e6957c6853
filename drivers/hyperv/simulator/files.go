package simulator

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// openFile is a disk, a parent of one, or an ISO image.
type openFile struct {
	path    string // on this machine
	info    fs.FileInfo
	written bool // the VM writes to it
	shared  bool // it is on an SMB share, whose server decides about rights
	virtualDisk
}

// handleFile answers the requests of wmi.Machine.
func (h *Host) handleFile(r request) (response, error) {
	path := filepath.Clean(r.Path)
	switch r.Op {
	case "Remove":
		if h.held(path) {
			return response{}, fmt.Errorf("remove %s: %w", path, wmi.ErrInUse)
		}
		return response{}, os.RemoveAll(r.Path)
	case "Rename":
		if h.held(path) || h.held(filepath.Clean(r.Text)) {
			return response{}, fmt.Errorf("rename %s: %w", path, wmi.ErrInUse)
		}
		// plain rename: only tests use it
		return response{}, os.Rename(r.Path, r.Text)
	case "ClearSparse":
		return response{}, h.markSolid(path)
	}
	if _, err := os.Stat(r.Path); err != nil {
		return response{}, err
	}
	if r.Op == "Grant" && !slices.Contains(h.granted, path) {
		h.granted = append(h.granted, path)
	}
	return response{Total: h.config.DiskGiB << 30, Free: h.config.DiskGiB << 30 / 4 * 3}, nil
}

// within reports whether path is dir or lies below it.
func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, dir+string(filepath.Separator))
}

// held reports whether a file, or one below a directory, is open. That includes the configuration of
// any VM, although the simulator writes none.
func (h *Host) held(path string) bool {
	if _, err := os.Lstat(path); err != nil {
		return false
	}
	for file := range h.merging {
		if within(file, path) {
			return true
		}
	}
	return time.Now().Before(h.lockedUntil) || slices.ContainsFunc(h.vms, func(v *vm) bool {
		return within(filepath.Clean(v.config[0].text("ConfigurationDataRoot")), path) ||
			slices.ContainsFunc(v.open, func(f openFile) bool { return within(f.path, path) })
	})
}

// user returns a VM other than except that has a file open, for writing if written is set.
func (h *Host) user(path string, written bool, except *vm) *vm {
	return search(h.vms, func(v *vm) bool {
		return v != except && slices.ContainsFunc(v.open, func(f openFile) bool {
			return f.path == path && (f.written || !written)
		})
	})
}

// markSolid notes that a file is not sparse. The note is about the file, so it survives a new name.
func (h *Host) markSolid(path string) error {
	info, err := os.Stat(path)
	if err == nil && !hasFile(h.solid, info) {
		h.solid = append(h.solid, info)
	}
	return err
}

func hasFile(files []fs.FileInfo, file fs.FileInfo) bool {
	return slices.ContainsFunc(files, func(other fs.FileInfo) bool { return os.SameFile(other, file) })
}

func (h *Host) stat(name string) (f openFile, err error) {
	if f.path, f.shared, err = h.localPath(name); err != nil {
		return f, err
	}
	if f.info, err = os.Stat(f.path); err != nil || f.info.IsDir() {
		return f, failure(fileNotFound, "the system cannot find the file %q", name)
	}
	return f, nil
}

// chain returns a virtual disk and its parents, if Hyper-V would open them.
func (h *Host) chain(name string) ([]openFile, error) {
	f, err := h.stat(name)
	if err != nil {
		return nil, err
	}
	for files := []openFile(nil); ; {
		if f.virtualDisk, err = readDisk(f.path); err != nil || formatOf(f.path) != f.format {
			return nil, failure(guessNotADisk, "%s is not a virtual disk of the format that its name says", f.path)
		}
		if !f.shared && !hasFile(h.solid, f.info) {
			return nil, failure(sparseFile, "%s must not be sparse", f.path)
		}
		if len(files) > 0 && files[len(files)-1].parent.Identity != f.identity {
			return nil, failure(parentMismatch, "the identifier of %s differs from that in its child", f.path)
		}
		if files = append(files, f); f.parent == nil {
			return files, nil
		}
		child := f
		if f, err = h.stat(filepath.Join(filepath.Dir(child.path), child.parent.Relative)); err == nil {
			f.shared = child.shared
		} else if f, err = h.stat(child.parent.Absolute); err != nil || len(files) > 50 {
			return nil, failure(parentNotFound, "the parent of %s cannot be found", child.path)
		}
	}
}

// filesOf returns the files of a hard disk or DVD, beginning with its HostResource.
func (h *Host) filesOf(c config, medium *object) ([]openFile, error) {
	name := medium.first("HostResource")
	if medium.kind() == dvd {
		f, err := h.stat(name)
		if err == nil && !strings.EqualFold(filepath.Ext(name), ".iso") {
			err = failure(guessNotADisk, "%s is not an ISO image", name)
		}
		return []openFile{f}, err
	}
	files, err := h.chain(name)
	if err != nil {
		return nil, err
	}
	if files[0].written = true; files[0].format == formatVHD && c.secondGeneration() {
		return nil, failure(unspecified, "generation 2 does not support the format of %s", name)
	}
	return files, nil
}

// openFiles returns the files that a VM holds while it runs with a configuration.
func (h *Host) openFiles(v *vm, c config, attached []fs.FileInfo) (open []openFile, err error) {
	for _, medium := range c.all(hardDisk, dvd) {
		files, err := h.filesOf(c, medium)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			if !f.shared && !hasFile(attached, f.info) &&
				!slices.ContainsFunc(h.granted, func(dir string) bool { return within(f.path, dir) }) {
				return nil, failure(noAccess, "the account of the VM has no access to %s", f.path)
			}
			twice := slices.ContainsFunc(open, func(o openFile) bool {
				return o.path == f.path && (o.written || f.written)
			})
			if twice || h.user(f.path, !f.written, v) != nil || h.merging[f.path] > 0 && v.merges == 0 {
				return nil, failure(sharingViolation, "%s is used by another process", f.path)
			}
			open = append(open, f)
		}
	}
	return open, nil
}
