// Package selinux gives files and sockets the types of Kilonova's SELinux module, so that a confined
// QEMU may use them wherever they are. The module is packaging/selinux/kilonova.cil.
package selinux

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// The contexts that the module defines.
const (
	// Instance is for the directory of a guest, in which QEMU makes sockets and virtlogd writes.
	Instance = "system_u:object_r:kilonova_instance_t:s0"
	// VolumeFile is for the file of a socket to which QEMU connects.
	VolumeFile = "system_u:object_r:kilonova_volume_t:s0"
	// VolumeListener is for the listening end of that socket.
	VolumeListener = "system_u:system_r:kilonova_socket_t:s0"
)

// Policy is the directory in which the kernel shows its policy. It is missing without SELinux.
type Policy string

// Host is the policy of this machine.
const Host Policy = "/sys/fs/selinux"

// Enforcing reports whether the kernel refuses what the policy does not allow.
func (p Policy) Enforcing() bool { return p.isOn("enforce") }

// Boolean reports whether a boolean of the policy is on.
func (p Policy) Boolean(name string) bool { return p.isOn("booleans/" + name) }

func (p Policy) isOn(name string) bool {
	raw, _ := os.ReadFile(filepath.Join(string(p), name))
	return strings.HasPrefix(string(raw), "1")
}

// HasModule reports whether the module is loaded, by asking the kernel for one of its contexts.
func (p Policy) HasModule() bool { return write(filepath.Join(string(p), "context"), Instance) == nil }

func write(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// Label sets the context of files, and follows no link. It does nothing without the module, for a
// missing file, and on a file system that has one context for all files, such as NFS.
func (p Policy) Label(context string, paths ...string) error {
	if !p.HasModule() {
		return nil
	}
	for _, path := range paths {
		err := setContext(path, context)
		if err != nil && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, fs.ErrNotExist) {
			return &fs.PathError{Op: "set the SELinux context of", Path: path, Err: err}
		}
	}
	return nil
}

// WithSockets calls create, whose sockets get a context if the module is loaded.
func (p Policy) WithSockets(context string, create func() error) error {
	if !p.HasModule() {
		return create()
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so no other goroutine gets the thread's context
		err := write("/proc/thread-self/attr/sockcreate", context)
		if err == nil {
			err = create()
		}
		done <- err
	}()
	return <-done
}
