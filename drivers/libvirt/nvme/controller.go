package nvme

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/unit"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
)

// route identifies a controller.
type route struct {
	Portal       string // IP address:port
	NQN, HostNQN string
}

// path is a route in the record of a use.
type path struct {
	route
	Foreign bool // the host had the controller before any use
}

// controller returns the directory in sysfs of the controller of a route, or "".
func (i *Initiator) controller(r route) string {
	portal, _ := netip.ParseAddrPort(r.Portal)                             // the SDK has checked it
	all, _ := filepath.Glob(filepath.Join(i.Root, "sys/class/nvme/nvme*")) // the pattern is valid
	for _, dir := range all {
		state := unit.Read(dir, "state")
		if strings.HasPrefix(state, "deleting") || state == "dead" || unit.Read(dir, "transport") != "tcp" {
			continue
		}
		if unit.Read(dir, "subsysnqn") == r.NQN && unit.Read(dir, "hostnqn") == r.HostNQN && portalOf(dir) == portal {
			return dir
		}
	}
	return ""
}

// portalOf reads the address of a controller, such as traddr=192.0.2.1,trsvcid=4420,src_addr=192.0.2.2.
func portalOf(controller string) netip.AddrPort {
	fields := map[string]string{}
	for field := range strings.SplitSeq(unit.Read(controller, "address"), ",") {
		key, value, _ := strings.Cut(field, "=")
		fields[key] = value
	}
	portal, _ := netip.ParseAddrPort(net.JoinHostPort(fields["traddr"], fields["trsvcid"])) // else it matches none
	return portal
}

// connect makes the controller of a route, unless the host has it. It fails unless the controller works.
func (i *Initiator) connect(ctx context.Context, r route, own Name) error {
	if dir := i.controller(r); dir != "" {
		if state := unit.Read(dir, "state"); state != "live" {
			return fmt.Errorf("the controller %s is %s", filepath.Base(dir), state)
		}
		return nil
	}
	hostID := own.ID
	if r.HostNQN != own.NQN { // the kernel refuses two names with one id
		hostID = uuids.Derive(uuids.URL, own.ID+r.HostNQN)
	}
	// A portal that drops packets must leave time for the others.
	limited, cancel := context.WithTimeout(ctx, i.Wait)
	defer cancel()
	address, port, _ := net.SplitHostPort(r.Portal)
	// The kernel never gives up a lost controller, since that would remove the device under QEMU. But it
	// fails requests in the end, so that QEMU pauses its guest and can be stopped.
	_, err := i.Run(limited, "nvme", "connect", "--transport=tcp", "--traddr="+address, "--trsvcid="+port,
		"--nqn="+r.NQN, "--hostnqn="+r.HostNQN, "--hostid="+hostID, "--ctrl-loss-tmo=-1",
		"--fast_io_fail_tmo="+strconv.Itoa(domain.ReconnectDelay))
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.New("no answer")
	}
	return err
}

// rescan has the kernel begin to read the namespaces again. Not every target announces changes.
func (i *Initiator) rescan(paths []path) {
	for _, p := range paths {
		if dir := i.controller(p.route); dir != "" {
			_ = unit.Write("1", dir, "rescan_controller") // the caller checks the outcome
		}
	}
}
