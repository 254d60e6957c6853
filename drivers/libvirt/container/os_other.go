//go:build !linux

package container

import (
	"context"
	"errors"
	"os"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
)

// Mount needs Linux.
func Mount(context.Context, string, string) error { return errors.ErrUnsupported }

// Unmount needs Linux.
func Unmount(string) error { return errors.ErrUnsupported }

func openTaps(int, domain.Link) (outer, inner *os.File, err error) {
	return nil, nil, errors.ErrUnsupported
}
