package haproxy

import (
	"errors"
	"os/exec"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// program returns the path of HAProxy. The PATH of a user may lack /usr/sbin.
func program() (string, error) {
	for _, name := range []string{"haproxy", "/usr/sbin/haproxy"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errors.New("HAProxy is not installed")
}

// Check looks for HAProxy. A failure is only a warning, because a cloud needs no load balancers.
func Check() driver.HostCheck {
	c := driver.HostCheck{Name: instances.CheckHAProxy}
	path, err := program()
	if err == nil {
		c.Passed, c.Text = true, path+" runs load balancers"
		return c
	}
	c.Text, c.Cure = err.Error()+", so this host takes no load balancers", "apt-get install haproxy"
	if _, err := exec.LookPath("dnf"); err == nil {
		c.Cure = "dnf install haproxy"
	}
	return c
}
