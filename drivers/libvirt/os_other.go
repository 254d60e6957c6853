//go:build !linux

package libvirt

import (
	"errors"
	"os"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The binary is built for other systems too, where it is a client of the API or the host of another
// driver.

func checkSystem() error {
	return driver.Errorf(driver.KindNotSupported, "the libvirt driver runs on Linux only")
}

func directIO(string) bool { return false }

func collapseHead(*os.File, int64) error { return errors.ErrUnsupported }

func blockedDir(fileOwner, string) (string, error) { return "", nil }

func (fileOwner) lend(string) error { return errors.ErrUnsupported }

func usedBytes(string) int64 { return 0 }

func reserve(string, int64) error { return nil }

func kvmGroup() *uint32 { return nil }

func syncDefinition(string) error { return errors.ErrUnsupported }

func layerFlags(bool, bool) int { return 0 }
