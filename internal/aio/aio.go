// Package aio keeps room for QEMU's use of Linux's native asynchronous I/O. Each thread of QEMU that uses it takes a
// context from a limit of the whole machine. The kernel's default allows 64, and QEMU 7.2 cannot open a disk without
// one.
package aio

import (
	"io/fs"
	"os"
	"strconv"
	"strings"
)

const (
	limitFile = "proc/sys/fs/aio-max-nr"
	usedFile  = "proc/sys/fs/aio-nr"

	// contextEvents is what one context of QEMU counts.
	contextEvents = 1024
	// Limit is the value of fs.aio-max-nr that Raise sets. The limit itself reserves no memory.
	Limit = 16384 * contextEvents
	// leastLimit is enough for 200 guests with a volume each, if all of them start at once.
	leastLimit = 1024 * contextEvents
	// spare is left for the guests that are defined and off.
	spare = 256 * contextEvents
)

// Raise sets the limit of this machine to Limit, unless it is higher or the machine has none.
func Raise() error {
	if !isLow() {
		return nil
	}
	return os.WriteFile("/"+limitFile, []byte(strconv.Itoa(Limit)), 0)
}

// CanRaise reports whether Raise would make room. It changes nothing.
func CanRaise() bool {
	f, err := os.OpenFile("/"+limitFile, os.O_WRONLY, 0)
	return err == nil && f.Close() == nil && isLow()
}

func isLow() bool {
	limit, known := read(os.DirFS("/"), limitFile)
	return known && limit < Limit
}

// HasRoom reports whether further processes should use native AIO on the machine with the root directory root.
func HasRoom(root fs.FS) bool {
	limit, _ := read(root, limitFile)
	used, known := read(root, usedFile)
	return known && limit >= leastLimit && limit-used >= spare
}

func read(root fs.FS, name string) (value int64, known bool) {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return 0, false
	}
	value, err = strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return value, err == nil
}
