//go:build !linux

package disktool

import (
	"errors"
	"os"
)

func memoryFile() (*os.File, error) { return nil, errors.New("files in memory need Linux") }
