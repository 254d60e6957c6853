//go:build !linux

package local

import (
	"net"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func diskSpace(string) (total, free int64, err error) {
	return 0, 0, structs.Errorf(structs.KindNotSupported, "local volumes need Linux")
}

func allocated(string) int64 { return 0 }

func supportsDirectIO(string) bool { return false }

func sendAtOnce(*net.TCPListener) error { return nil }

func bootID() string { return "" }
