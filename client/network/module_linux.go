package network

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/kilonova-cloud/kilonova/packaging"
)

// The beginnings of the problems that a kernel module solves.
const (
	kernelCannot      = "the kernel cannot"
	needsBridgeFilter = "security groups need the kernel module br_netfilter"
)

// bridgeFilter is the kernel module br_netfilter. Tests give it a root of their own.
type bridgeFilter struct{ root string }

func (m bridgeFilter) path(name string) string { return filepath.Join("/", m.root, name) }

// modprobe returns the path of the program, or "". The PATH of a user often lacks its directory.
func (m bridgeFilter) modprobe() string {
	for _, name := range []string{m.path("/usr/sbin/modprobe"), m.path("/sbin/modprobe"), m.root + "modprobe"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// load loads the module if it is missing. The module starts by sending the frames of all bridges through
// the host's firewall, so load turns that off: the agent's bridges have a flag of their own. The settings
// of a module that another program has loaded stay as they are.
func (m bridgeFilter) load() error {
	settings := m.path("/proc/sys/net/bridge/bridge-nf-call-")
	if _, err := os.Stat(settings + "iptables"); err == nil {
		return nil
	}
	program := m.modprobe()
	if program == "" {
		return errors.New(needsBridgeFilter + ", and modprobe is not installed")
	}
	out, err := exec.Command(program, "br_netfilter").CombinedOutput()
	if _, missing := os.Stat(settings + "iptables"); err != nil || missing != nil {
		last := strings.TrimSpace(string(out))
		return fmt.Errorf("%s (on Rocky 10 in the package kernel-modules-extra), and modprobe does not load it: %q",
			needsBridgeFilter, last[strings.LastIndexByte(last, '\n')+1:])
	}
	var errs []error
	for _, family := range []string{"iptables", "ip6tables", "arptables"} {
		errs = append(errs, os.WriteFile(settings+family, []byte("0"), 0o600))
	}
	return errors.Join(errs...)
}

// forbids matches a line of modprobe.d that keeps a module of networks from loading, for Go and for sed.
const forbids = `^[[:space:]]*install[[:space:]]+(br[-_]netfilter|bridge|veth|tun|vxlan|8021q|ifb|` +
	`sch[-_](tbf|ingress)|cls[-_](u32|bpf)|act[-_]mirred|nft[-_]limit)[[:space:]]`

// cure returns the commands after which the modules of networks can be loaded.
func (m bridgeFilter) cure() string {
	files, _ := filepath.Glob(m.path("/etc/modprobe.d/*.conf"))
	for _, file := range files {
		if text, _ := os.ReadFile(file); regexp.MustCompile("(?m)" + forbids).Match(text) {
			return "sed -i -E '/" + forbids + "/s/^/# /' /etc/modprobe.d/*.conf"
		}
	}
	kind := packaging.KindOf(os.DirFS(m.path("/")))
	if m.modprobe() == "" {
		return kind.Install("--reinstall kmod", "kmod")
	}
	kernel, _ := os.ReadFile(m.path("/proc/sys/kernel/osrelease"))
	if _, err := os.Stat(m.path("/lib/modules/" + strings.TrimSpace(string(kernel)))); err != nil {
		return "" // the running kernel is not from an installed package
	}
	deb := `"linux-image-$(uname -r)"`
	if release, _ := os.ReadFile(m.path("/etc/os-release")); strings.Contains(string(release), "ubuntu") {
		deb = `"linux-modules-$(uname -r)"`
	}
	return kind.Install("--reinstall "+deb, `"kernel-modules-extra-$(uname -r)"`)
}
