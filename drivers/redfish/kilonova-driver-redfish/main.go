// Command kilonova-driver-redfish is the driver for bare metal. An agent starts it.
package main

import (
	"fmt"
	"os"

	"github.com/kilonova-cloud/kilonova/drivers/redfish"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func main() {
	if err := driver.Serve(driver.ServeConfig{Name: redfish.Name, New: new(redfish.Server).NewDriver}); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
