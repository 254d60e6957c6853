package libvirt

import (
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// records is a directory with a small file for some instances. It is below state_dir, because QEMU
// can write the instances' folders. Callers hold the instance's lock.
type records string

func (r records) has(id string) bool { return isFile(filepath.Join(string(r), id)) }

func (r records) read(id string) ([]byte, error) { return os.ReadFile(filepath.Join(string(r), id)) }

func (r records) write(id string, content []byte) error {
	if err := os.MkdirAll(string(r), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(string(r), id), content, 0o600)
}

func (r records) remove(id string) error { return removeFiles(filepath.Join(string(r), id)) }
