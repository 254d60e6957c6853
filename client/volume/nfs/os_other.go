//go:build !linux

package nfs

import (
	"os"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var errNeedsLinux = structs.Errorf(structs.KindNotSupported, "volumes in a shared directory need Linux")

func lock(*os.File) error { return errNeedsLinux }

func isLocked(*os.File) (bool, error) { return true, errNeedsLinux }

func reflink(_, _ image) bool { return false }

func checkMount(string) error { return errNeedsLinux }
