package redfish

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/settings"
)

// config is the driver's config block; website/docs/bare-metal.md explains the keys.
type config struct {
	Listen             string             `json:"listen"`
	Medium             string             `json:"medium"`
	Username           string             `json:"username"`
	Password           string             `json:"password"`
	CAFile             string             `json:"ca_file"`
	InsecureSkipVerify bool               `json:"insecure_skip_verify"`
	ShareMachines      bool               `json:"share_machines"`
	PollInterval       settings.Duration  `json:"poll_interval"`
	BootTimeout        settings.Duration  `json:"boot_timeout"`
	WriteTimeout       settings.Duration  `json:"write_timeout"`
	Machines           map[string]machine `json:"machines"`

	// The machine of this host, with the defaults of the block.
	name    string
	machine machine
	url     *url.URL
	tls     *tls.Config
}

type machine struct {
	URL        string `json:"url"`
	Username   string `json:"username"`
	Password   string `json:"password"`
	MAC        string `json:"mac"`
	DiskSerial string `json:"disk_serial"`
	Address    string `json:"address"`
	Gateway    string `json:"gateway"`

	// These replace what the BMC says, unless they are 0.
	CPUs      int   `json:"cpus"`
	MemoryMiB int64 `json:"memory_mib"`
	DiskGiB   int64 `json:"disk_gib"`
	// Disks replaces what the last wipe has found. If the BMC names more, its number counts.
	Disks int `json:"disks"`
}

// plainName matches what can be a file's name, and a word in the job file.
var plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$`)

func invalid(format string, args ...any) error {
	return driver.Errorf(driver.KindInvalid, "driver configuration: "+format, args...)
}

// parseConfig returns the settings for a host. The host "" is the only machine.
func parseConfig(raw []byte, host string) (*config, error) {
	c := &config{PollInterval: settings.Duration(10 * time.Second), BootTimeout: settings.Duration(20 * time.Minute),
		WriteTimeout: settings.Duration(48 * time.Hour), name: host}
	if err := settings.Decode(raw, c); err != nil {
		return nil, err
	}
	if at, err := netip.ParseAddrPort(c.Listen); err != nil || at.Port() == 0 || at.Addr().IsUnspecified() {
		return nil, invalid("invalid listen %q (want an address that BMCs and machines reach, for example %q)",
			c.Listen, "192.0.2.1:4750")
	}
	if _, err := findJobSlot(c.Medium); err != nil {
		return nil, invalid("invalid medium: %v (want the path of what scripts/redfish-medium/build has made)", err)
	}
	c.tls = &tls.Config{InsecureSkipVerify: c.InsecureSkipVerify}
	if c.CAFile != "" {
		if c.InsecureSkipVerify {
			return nil, invalid("ca_file conflicts with insecure_skip_verify (want one of them)")
		}
		pem, err := os.ReadFile(c.CAFile)
		if err != nil {
			return nil, invalid("invalid ca_file: %v", err)
		}
		if c.tls.RootCAs = x509.NewCertPool(); !c.tls.RootCAs.AppendCertsFromPEM(pem) {
			return nil, invalid("ca_file %s has no certificate (want PEM)", c.CAFile)
		}
	}
	return c, c.selectMachine()
}

// selectMachine checks the machine of the host. A mistake in another one is that host's alone.
func (c *config) selectMachine() (err error) {
	names := slices.Sorted(maps.Keys(c.Machines))
	if c.name == "" && len(names) == 1 {
		c.name = names[0]
	}
	m, found := c.Machines[c.name]
	if !found || !plainName.MatchString(c.name) {
		return invalid("no machine for the host %q (want the keys of machines, which are %q, in client { hosts })",
			c.name, names)
	}
	wrong := func(key, want string) error { return invalid("invalid %s of machine %s (want %s)", key, c.name, want) }
	// No message repeats the URL, which may have a password.
	if c.url, err = url.Parse(m.URL); err != nil || c.url.Scheme != "https" || c.url.Host == "" || c.url.User != nil {
		return wrong("url", `one without credentials, for example "https://bmc-1.example.org"`)
	}
	if i := slices.IndexFunc(names, func(n string) bool { return n != c.name && c.Machines[n].URL == m.URL }); i >= 0 {
		return wrong("url", "another one than that of "+names[i])
	}
	m.Username, m.Password = cmp.Or(m.Username, c.Username), cmp.Or(m.Password, c.Password)
	if m.Username == "" || m.Password == "" {
		return wrong("username or password", "both, for the machine or for all")
	}
	if m.MAC != "" {
		if m.MAC = canonicalMAC(m.MAC); m.MAC == "" {
			return wrong("mac", `an address such as "52:54:00:12:34:56"`)
		}
	}
	if m.DiskSerial != "" && !plainName.MatchString(m.DiskSerial) {
		return wrong("disk_serial", "letters, digits, dots, dashes and underscores")
	}
	if m.CPUs < 0 || m.MemoryMiB < 0 || m.DiskGiB < 0 || m.Disks < 0 {
		return wrong("cpus, memory_mib, disk_gib or disks", "positive numbers")
	}
	address, err := netip.ParsePrefix(m.Address)
	if m.Address != "" && err != nil {
		return wrong("address", `one with a prefix length, for example "192.0.2.21/24"`)
	}
	if gateway, _ := netip.ParseAddr(m.Gateway); m.Gateway != "" && !address.Contains(gateway) {
		return wrong("gateway", "one in the network of address")
	}
	c.machine = m
	return nil
}

// canonicalMAC returns an Ethernet address as Linux writes it, or "" if the text is none.
func canonicalMAC(text string) string {
	if mac, err := net.ParseMAC(text); err == nil && len(mac) == 6 {
		return mac.String()
	}
	return ""
}
