package config

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt"
)

// devCertificates is the lifetime of the certificates that -tls creates.
const devCertificates = 30 * 24 * time.Hour

// checkDev adds a problem for each flag that makes no sense with the others.
func (f *Flags) checkDev(problems *Problems) {
	if !f.Dev {
		for _, one := range []struct {
			name  string
			given bool
		}{{"-driver", f.Driver != ""}, {"-hosts", f.Hosts != 0 || f.noHosts}, {"-tls", f.TLS},
			{"-regions", f.Regions != 0}} {
			if one.given {
				problems.add(one.name, "needs -dev (want client and tls blocks in a file of -config otherwise)")
			}
		}
		return
	}
	if f.Driver != "" && f.Driver != "libvirt" && f.Driver != "fake" {
		problems.add("-driver", "invalid driver %q (want libvirt or fake)", f.Driver)
	}
	if f.Regions < 0 || f.Regions > 1+len(devRegions) {
		problems.add("-regions", "invalid number %d (want 1 to %d)", f.Regions, 1+len(devRegions))
	}
	if f.Hosts < 0 {
		problems.add("-hosts", "invalid number %d (want 0 or more)", f.Hosts)
	}
	if f.Hosts > 0 && f.Driver == "libvirt" {
		problems.add("-hosts", "only the fake driver simulates hosts (want -driver fake)")
	}
}

// devSettings returns the settings of -dev: one process is server and client and reachable from
// this machine only. Files, environment and other flags win over them.
func (f *Flags) devSettings() []setting {
	settings := []setting{
		{"bind_addr", "127.0.0.1", "-dev"},
		{"server.enabled", true, "-dev"},
		{"server.bootstrap_expect", 1, "-dev"},
		{"server.backup.local", true, "-dev"},
		{"client.enabled", !f.noHosts, "-dev"},
		{"client.drivers", []string{f.devDriver()}, "-dev"},
	}
	if f.Hosts > 0 {
		settings = append(settings, setting{"client.simulated_hosts", f.Hosts, "-hosts"})
	}
	return settings
}

func (f *Flags) devDriver() string {
	switch {
	case f.Driver != "":
		return f.Driver
	case f.Hosts > 0 || f.noHosts || libvirt.Socket() == "":
		return "fake"
	}
	return "libvirt"
}

// prepareDev creates what -dev needs on disk. The returned function removes it again, for an agent
// that does not start.
func (f *Flags) prepareDev(l *loader) (undo func()) {
	undo = func() {}
	if !f.Dev || len(l.problems) > 0 {
		return undo
	}
	c := l.config
	if f.Driver == "" && f.Hosts == 0 && !f.noHosts && f.devDriver() == "fake" {
		c.Notes = append(c.Notes, "libvirt is not running: using the fake driver, which simulates guests; "+
			"start libvirt, or choose with -driver")
	}
	if c.DataDir == "" {
		dir, err := os.MkdirTemp("", "kilonova-dev-")
		if err != nil {
			l.problems.add("-dev", "create a temporary data directory: %v (want -data-dir with a writable one)", err)
			return undo
		}
		undo = func() { _ = os.RemoveAll(dir) }
		c.TempDataDir = true
		c.Notes = append(c.Notes, "data is in "+dir+" and stays there when the agent ends, because guests may go on")
		l.set(setting{"data_dir", dir, "-dev"})
	}
	if f.TLS && filepath.IsAbs(c.DataDir) {
		if err := devTLS(l, filepath.Join(c.DataDir, "tls")); err != nil {
			l.problems.add("-tls", "%v", err)
		}
	}
	return undo
}

var devRegions = []string{"RegionTwo", "RegionThree", "RegionFour", "RegionFive"}

// loadDevRegions gives the first region of -dev the configurations of the others.
func (f Flags) loadDevRegions(first *Config) error {
	for i, name := range devRegions[:max(0, f.Regions-1)] {
		other := f
		other.Regions, other.Driver = 0, "fake"
		other.settings = append(slices.Clone(f.settings), setting{"region", name, "-regions"},
			setting{"data_dir", filepath.Join(first.DataDir, "regions", name), "-regions"})
		for service, port := range map[string]int{"http": first.Ports.HTTP, "rpc": first.Ports.RPC,
			"serf": first.Ports.Serf, "wan": first.Ports.WAN} { // order-free: each has its own setting
			if port == 0 || service == "wan" && strings.HasSuffix(first.WAN.Bind, ":0") {
				port = 0 // the kernel chooses
			} else {
				port += 10 * (i + 1)
			}
			other.settings = append(other.settings, setting{"ports." + service, port, "-regions"})
		}
		c, err := Load(other)
		if err != nil {
			return err
		}
		first.DevRegions = append(first.DevRegions, c)
	}
	return nil
}

// devTLS turns on TLS for HTTP and RPC, with certificates in dir. It keeps those that an earlier
// run created there.
func devTLS(l *loader, dir string) error {
	files := map[string]string{"ca": filepath.Join(dir, "ca.pem"), "cert": filepath.Join(dir, "agent.pem"),
		"key": filepath.Join(dir, "agent-key.pem")}
	if !allExist(files) {
		if err := makeDevTLS(files, dir, l.config.Region, l.config.hosts()); err != nil {
			return err
		}
	}
	l.set(setting{"tls.http", true, "-tls"}, setting{"tls.rpc", true, "-tls"},
		setting{"tls.ca_file", files["ca"], "-tls"}, setting{"tls.cert_file", files["cert"], "-tls"},
		setting{"tls.key_file", files["key"], "-tls"})
	if c := l.config; net.ParseIP(c.BindAddr).IsLoopback() || c.Server.Encrypt != "" || c.Client.Encrypt != "" {
		return nil
	}
	// Gossip needs a key beyond loopback. This one is secret, and the same at each start.
	secret, err := os.ReadFile(files["key"])
	if err != nil {
		return err
	}
	key := sha256.Sum256(secret)
	l.set(setting{"server.encrypt", base64.StdEncoding.EncodeToString(key[:]), "-tls"})
	return nil
}

func allExist(files map[string]string) bool {
	return !slices.ContainsFunc(slices.Collect(maps.Values(files)), func(path string) bool {
		_, err := os.Stat(path)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// hosts returns the addresses and names that the settings give this agent, for its certificate.
func (c *Config) hosts() (out []string) {
	for _, host := range []string{c.BindAddr, c.Addresses.HTTP, c.Addresses.RPC, c.Advertise.HTTP, c.Advertise.RPC} {
		if h, _, err := net.SplitHostPort(host); err == nil {
			host = h
		}
		if ip := net.ParseIP(host); host != "" && (ip == nil || !ip.IsUnspecified()) && !slices.Contains(out, host) {
			out = append(out, host)
		}
	}
	return out
}

func makeDevTLS(files map[string]string, dir, region string, hosts []string) error {
	authority, root, err := ca.New("Kilonova development CA", devCertificates+time.Hour)
	if err != nil {
		return err
	}
	pair, err := authority.Issue(ca.Request{Roles: []ca.Role{ca.Server, ca.Client}, Region: region, Names: hosts,
		Lifetime: devCertificates})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	// The key comes last: a run that finds one file missing creates all of them again.
	for _, one := range []struct {
		path string
		text []byte
	}{{files["ca"], root.Certificate}, {files["cert"], pair.Certificate}, {files["key"], pair.Key}} {
		if err := os.WriteFile(one.path, one.text, 0o600); err != nil {
			return err
		}
	}
	return nil
}
