//go:build !windows

package local

import (
	"fmt"
	"runtime"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// Connect fails, because this system is not Windows.
func Connect() (wmi.Service, wmi.Machine, error) {
	return nil, nil, fmt.Errorf("the Hyper-V driver needs Windows, and this system is %s", runtime.GOOS)
}
