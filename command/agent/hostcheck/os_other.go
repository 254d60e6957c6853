//go:build !windows

package hostcheck

import (
	"syscall"

	"github.com/kilonova-cloud/kilonova/client/volume/diskspace"
)

const errRefused = syscall.ECONNREFUSED

func freeBytes(dir string) (int64, error) {
	_, free, err := diskspace.Of(dir)
	return free, err
}
