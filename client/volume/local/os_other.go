//go:build !linux

package local

import (
	"errors"
	"net"
	"os"

	"github.com/kilonova-cloud/kilonova/client/volume"
)

func nextData(*os.File, int64) (volume.Extent, error) { return volume.Extent{}, errors.ErrUnsupported }

func supportsDirectIO(string) bool { return false }

func sendAtOnce(*net.TCPListener) error { return nil }

func bootID() string { return "" }

func isLocked(string) bool { return true }
