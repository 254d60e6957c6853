package iscsi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/unit"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// exitNoObjects is the exit code of iscsiadm for a missing record or session.
const exitNoObjects = 21

// node runs iscsiadm on the record of a path's target.
func (i *Initiator) node(ctx context.Context, p driver.ISCSIPath, args ...string) error {
	_, err := i.Run(ctx, "iscsiadm", append([]string{"-m", "node", "-T", p.IQN, "-p", p.Portal}, args...)...)
	return err
}

// session returns the directory in sysfs with the devices of a path's session, or "".
func (i *Initiator) session(p driver.ISCSIPath) string {
	host, port, _ := net.SplitHostPort(p.Portal)
	sessions, _ := filepath.Glob(filepath.Join(i.Root, "sys/class/iscsi_session/session*")) // the pattern is valid
	for _, s := range sessions {
		connection := filepath.Join(i.Root, "sys/class/iscsi_connection",
			strings.Replace(filepath.Base(s), "session", "connection", 1)+":0")
		address := unit.Read(connection, "persistent_address")
		if unit.Read(s, "targetname") == p.IQN && unit.Read(connection, "persistent_port") == port &&
			(address == host || net.ParseIP(host) != nil && net.ParseIP(host).Equal(net.ParseIP(address))) {
			dir, _ := filepath.EvalSymlinks(filepath.Join(s, "device"))
			return dir
		}
	}
	return ""
}

// disk returns the SCSI disk of a path, such as sda, or "".
func (i *Initiator) disk(p driver.ISCSIPath) string {
	if s := i.session(p); s != "" {
		return first(s, "target*", "*:"+strconv.Itoa(p.LUN), "block", "*")
	}
	return ""
}

// addPath logs in, unless the host has the session, and returns the SCSI disk of the path.
func (i *Initiator) addPath(ctx context.Context, p driver.ISCSIPath, v *driver.ISCSIVolume) (disk string, err error) {
	if i.session(p) == "" {
		if err := i.logIn(ctx, p, v); err != nil {
			return "", err
		}
	}
	err = i.Await(ctx, func() error {
		s := i.session(p)
		if s == "" {
			return errors.New("the kernel has no session after the login")
		}
		if err := unit.Write(fmt.Sprint("- - ", p.LUN), i.Root, "sys/class/scsi_host", filepath.Base(filepath.Dir(s)),
			"scan"); err != nil {
			return err
		}
		if disk = i.disk(p); disk == "" {
			return fmt.Errorf("the target has no unit %d", p.LUN)
		}
		return nil
	})
	return disk, err
}

func (i *Initiator) logIn(ctx context.Context, p driver.ISCSIPath, v *driver.ISCSIVolume) error {
	if err := i.node(ctx, p, "-o", "new"); err != nil {
		return err
	}
	// A scan of all units would bring back those that were just removed.
	settings := [][2]string{{"node.startup", "manual"}, {"node.session.scan", "manual"},
		{"node.session.initial_login_retry_max", "1"}}
	if v.User != "" {
		settings = append(settings, [2]string{"node.session.auth.authmethod", "CHAP"},
			[2]string{"node.session.auth.username", v.User}, [2]string{"node.session.auth.password", v.Password})
	}
	update := []string{"-o", "update"}
	for _, s := range settings {
		update = append(update, "-n", s[0], "-v", s[1])
	}
	if err := i.node(ctx, p, update...); err != nil {
		if v.Password != "" && strings.Contains(err.Error(), v.Password) {
			return errors.New("iscsiadm refuses the password")
		}
		return err
	}
	return i.node(ctx, p, "--login")
}

// logOut ends a session and removes its record, which has the password. It keeps a session with
// disks: they are the operator's.
func (i *Initiator) logOut(ctx context.Context, p driver.ISCSIPath) error {
	if s := i.session(p); s != "" && first(s, "target*", "*", "block", "*") != "" {
		return nil
	}
	for _, args := range [][]string{{"--logout"}, {"-o", "delete"}} {
		var exit *exec.ExitError
		if err := i.node(ctx, p, args...); err != nil && !(errors.As(err, &exit) && exit.ExitCode() == exitNoObjects) {
			return err
		}
	}
	return nil
}
