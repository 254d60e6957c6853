package container

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

const cgroupRoot = "/sys/fs/cgroup"

// Cgroup is the control group that counts the processes of a container. libvirt has no setting for their limit.
type Cgroup struct {
	dir string
	// members is "" if the container is in dir already. Otherwise dir is the driver's own, and this file lists the
	// processes that belong there.
	members string
}

// findCgroup returns the group of the container with a controller.
func findCgroup(controller int) (Cgroup, error) {
	memberships, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", controller))
	if err != nil {
		return Cgroup{}, err
	}
	return cgroupOf(cgroupRoot, string(memberships))
}

// cgroupOf prepares the group for a controller's memberships, which have the form of /proc/PID/cgroup.
func cgroupOf(root, memberships string) (Cgroup, error) {
	groups := map[string]string{} // by hierarchy; "" is that of version 2
	for line := range strings.Lines(memberships) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) == 3 {
			groups[fields[1]] = strings.TrimSuffix(fields[2], "/libvirt") // libvirt's part of systemd's scope
		}
	}
	own, version1 := groups["memory"]
	if !version1 {
		own = groups[""]
	}
	switch {
	case !strings.Contains(path.Base(own), "lxc"): // the limit would apply to libvirtd, too
		return Cgroup{}, fmt.Errorf("the container has no control group of its own, but is in %q", own)
	case !version1:
		return Cgroup{dir: path.Join(root, own)}, enablePIDs(root, own)
	case groups["pids"] == own:
		return Cgroup{dir: path.Join(root, "pids", own)}, nil
	}
	// Without systemd, nothing puts the container into this hierarchy.
	g := Cgroup{dir: path.Join(root, "pids", path.Base(own)), members: path.Join(root, "memory", own, "cgroup.procs")}
	if err := os.Mkdir(g.dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return Cgroup{}, err
	}
	return g, nil
}

// enablePIDs makes a group of version 2 count its processes, which its ancestors must allow.
func enablePIDs(root, group string) error {
	if _, err := os.Stat(path.Join(root, group, "pids.max")); err == nil || group == "/" {
		return nil
	}
	parent := path.Dir(group)
	if err := enablePIDs(root, parent); err != nil {
		return err
	}
	return os.WriteFile(path.Join(root, parent, "cgroup.subtree_control"), []byte("+pids"), 0o644)
}

// Limit allows the container that many processes and threads. Call it again and again: a reload of systemd resets
// the limit, and a process that forks while it is moved leaves its child behind.
func (g Cgroup) Limit(processes int) error {
	file := path.Join(g.dir, "pids.max")
	if err := os.Chown(file, os.Geteuid(), os.Getegid()); err != nil { // libvirt gives it to the container's root
		return err
	}
	if err := os.Chmod(file, 0o644); err != nil {
		return err
	}
	if err := os.WriteFile(file, []byte(strconv.Itoa(processes)), 0o644); err != nil || g.members == "" {
		return err
	}
	return g.gather()
}

// gather moves the members into the driver's group. Their children are born there.
func (g Cgroup) gather() error {
	file := path.Join(g.dir, "cgroup.procs")
	members, err := os.ReadFile(g.members)
	if err != nil {
		return err
	}
	moved, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	inside := slices.Sorted(strings.FieldsSeq(string(moved)))
	for pid := range strings.FieldsSeq(string(members)) {
		if _, ok := slices.BinarySearch(inside, pid); ok {
			continue
		}
		if err := os.WriteFile(file, []byte(pid), 0o644); err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return nil
}

// release removes the driver's own group. The kernel refuses that while the container runs.
func (g Cgroup) release() {
	if g.members != "" {
		_ = os.Remove(g.dir)
	}
}
