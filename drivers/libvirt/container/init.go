package container

import (
	"fmt"
	"os"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
)

// SystemdPowerOff is SIGRTMIN+4 of glibc, at which systemd shuts its system down.
const SystemdPowerOff = 38

// RunsSystemd reports whether the init of a controller's container calls itself systemd.
func RunsSystemd(controller int) bool {
	process, err := initOf(controller)
	if err != nil {
		return false
	}
	name, _ := os.ReadFile(process + "/comm") // the process may have ended
	return string(name) == "systemd\n"
}

// initOf returns the folder in /proc of the controller's child that has the ids of a container.
func initOf(controller int) (string, error) {
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", controller))
	if err != nil {
		return "", err
	}
	for pid := range strings.FieldsSeq(string(children)) {
		ids, _ := os.ReadFile("/proc/" + pid + "/uid_map") // the process may have ended
		var inner, outer uint32
		_, err := fmt.Sscan(string(ids), &inner, &outer)
		if err == nil && outer >= domain.FirstID {
			return "/proc/" + pid, nil
		}
	}
	return "", fmt.Errorf("process %d has no container", controller)
}
