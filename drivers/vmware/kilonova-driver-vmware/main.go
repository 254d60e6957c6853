// Command kilonova-driver-vmware is the driver for vSphere. An agent starts it.
package main

import (
	"fmt"
	"os"

	"github.com/kilonova-cloud/kilonova/drivers/vmware"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func main() {
	if err := driver.Serve(driver.ServeConfig{Name: vmware.Name, New: vmware.New}); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
