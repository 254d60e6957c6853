//go:build !linux

package diskspace

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// Of returns KindNotSupported.
func Of(string) (total, free int64, err error) {
	return 0, 0, structs.Errorf(structs.KindNotSupported, "volumes in files need Linux")
}

// Allocated returns 0.
func Allocated(string) int64 { return 0 }
