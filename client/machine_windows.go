package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/registry"
)

// Package registry cannot create volatile keys.
var regCreateKeyEx = windows.NewLazySystemDLL("advapi32.dll").NewProc("RegCreateKeyExW")

// bootID returns an id that is new after each boot. Windows has none, so the first agent writes one
// into a volatile key of the registry. That needs an administrator.
var bootID = sync.OnceValues(func() ([]byte, error) {
	const volatile = 1
	var key registry.Key
	if code, _, _ := regCreateKeyEx.Call(uintptr(registry.LOCAL_MACHINE),
		uintptr(unsafe.Pointer(windows.StringToUTF16Ptr(`SOFTWARE\KilonovaBoot`))), 0, 0, volatile,
		registry.QUERY_VALUE|registry.SET_VALUE, 0, uintptr(unsafe.Pointer(&key)), 0); code != 0 {
		return nil, windows.Errno(code)
	}
	defer key.Close()
	id, _, err := key.GetStringValue("ID")
	if errors.Is(err, registry.ErrNotExist) {
		id = rand.Text()
		err = key.SetStringValue("ID", id)
	}
	return []byte(id), err
})

// uptimeText imitates the program uptime. Windows has no load average.
func uptimeText(context.Context) ([]byte, error) {
	minutes := int(windows.DurationSinceBoot().Minutes())
	return fmt.Appendf(nil, " %s up %d days, %2d:%02d,  0 users,  load average: 0.00, 0.00, 0.00\n",
		time.Now().Format(time.TimeOnly), minutes/(24*60), minutes/60%24, minutes%60), nil
}

var getSystemMetrics = windows.NewLazySystemDLL("user32.dll").NewProc("GetSystemMetrics")

// machineStopping reports whether Windows is shutting down.
func machineStopping(context.Context) bool {
	const shuttingDown = 0x2000 // SM_SHUTTINGDOWN
	stopping, _, _ := getSystemMetrics.Call(shuttingDown)
	return stopping != 0
}
