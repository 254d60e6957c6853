package libvirt

import (
	"cmp"
	"io/fs"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// MigrationConfig has the keys of live migrations. The first two say how other hosts reach this one;
// the rest apply to guests that leave it.
type MigrationConfig struct {
	// MigrationURI is this host's libvirtd as other libvirtds open it; %s stands for the address.
	// Default: qemu+tls://%s/system.
	MigrationURI string `json:"live_migration_uri"`
	// MigrationAddress is this host's address for migrations. Default: that of the agent.
	MigrationAddress string `json:"live_migration_inbound_addr"`
	// MigrationTLS has QEMU encrypt memory and disks. Default: true if the URI has +tls.
	MigrationTLS *bool `json:"live_migration_with_native_tls"`
	// MigrationBandwidth limits a migration, in MiB/s. Default: 0, no limit.
	MigrationBandwidth uint64 `json:"live_migration_bandwidth"`
	// MigrationDowntime is the longest that a guest is to stand still. Default: 500ms.
	MigrationDowntime Duration `json:"live_migration_downtime"`
	// MigrationConnections is the number of connections for the memory. Default: 2, or 1 with
	// PostCopy.
	MigrationConnections int32 `json:"live_migration_parallel_connections"`
	// MigrationTimeout is the time for each GiB of memory and copied disks, with at least two. Default:
	// 800s.
	MigrationTimeout Duration `json:"live_migration_completion_timeout"`
	// MigrationTimeoutAction is abort (default) or force_complete.
	MigrationTimeoutAction string `json:"live_migration_timeout_action"`
	// AutoConverge slows down a guest that writes its memory faster than it is copied. Default: true.
	AutoConverge *bool `json:"live_migration_permit_auto_converge"`
	// PostCopy makes a forced completion run the guest on the destination and fetch its memory later,
	// instead of pausing it. If either host fails meanwhile, the memory is lost.
	PostCopy bool `json:"live_migration_permit_post_copy"`
}

func (c *MigrationConfig) setDefaults() {
	c.MigrationURI = cmp.Or(c.MigrationURI, "qemu+tls://%s/system")
	c.MigrationTLS = cmp.Or(c.MigrationTLS, new(strings.Contains(c.MigrationURI, "+tls:")))
	c.MigrationDowntime = cmp.Or(c.MigrationDowntime, Duration(500*time.Millisecond))
	if c.PostCopy {
		c.MigrationConnections = cmp.Or(c.MigrationConnections, 1)
	}
	c.MigrationConnections = cmp.Or(c.MigrationConnections, 2) // one can crash QEMU, see checkGnuTLS
	c.MigrationTimeout = cmp.Or(c.MigrationTimeout, Duration(800*time.Second))
	c.MigrationTimeoutAction = cmp.Or(c.MigrationTimeoutAction, "abort")
	c.AutoConverge = cmp.Or(c.AutoConverge, new(true))
}

func (c *MigrationConfig) check() error {
	switch {
	case checkMigrationURI(strings.ReplaceAll(c.MigrationURI, "%s", "host")) != nil:
		return invalid("live_migration_uri %q is not valid; it may be qemu+tls, qemu+ssh or qemu+tcp, such as "+
			"qemu+tls://%%s/system, without parameters", c.MigrationURI)
	case c.MigrationTimeoutAction != "abort" && c.MigrationTimeoutAction != "force_complete":
		return invalid("live_migration_timeout_action %q is not known; it may be abort or force_complete",
			c.MigrationTimeoutAction)
	case c.MigrationConnections < 1 || c.MigrationConnections > 255:
		return invalid("live_migration_parallel_connections %d is not valid; 1 to 255", c.MigrationConnections)
	case c.MigrationConnections > 1 && c.PostCopy:
		return invalid("live_migration_permit_post_copy needs live_migration_parallel_connections 1")
	}
	return nil
}

// checkMigrationURI refuses what is not the address of a libvirtd on another machine. The URI comes
// from the destination, and its parameters could make the source's libvirtd run a program.
func checkMigrationURI(uri string) error {
	u, err := url.Parse(uri)
	if err != nil || !slices.Contains([]string{"qemu+tls", "qemu+ssh", "qemu+tcp"}, u.Scheme) || u.RawQuery != "" ||
		u.Hostname() == "" || u.Hostname()[0] == '-' {
		return invalid("the destination has the invalid URI %q", uri)
	}
	return nil
}

// gnuTLSPackage finds the version of the installed GnuTLS in the database of dpkg.
var gnuTLSPackage = lazyregexp.New(`(?m)^Package: libgnutls30(?:t64)?\nStatus: .* installed\n(?:.+\n)*?` +
	`Version: (\d+)\.(\d+)\.(\d+)`)

// checkGnuTLS returns a warning if live migrations can crash a guest. After each 32 GiB on one connection,
// GnuTLS before 3.8.11 changes its keys while another thread of QEMU uses them. Migrations with several
// connections are not affected. RHEL has the fix in older versions, so only dpkg is asked.
func (c *MigrationConfig) checkGnuTLS(root fs.FS) (_ driver.HostCheck, affected bool) {
	if c.MigrationConnections != 1 || !*c.MigrationTLS {
		return driver.HostCheck{}, false
	}
	packages, _ := fs.ReadFile(root, "var/lib/dpkg/status") // other distributions have none
	found := gnuTLSPackage().FindStringSubmatch(string(packages))
	if found == nil {
		return driver.HostCheck{}, false
	}
	var version []int
	for _, digits := range found[1:] {
		n, _ := strconv.Atoi(digits) // the pattern admits only digits
		version = append(version, n)
	}
	text := "GnuTLS " + strings.Join(found[1:], ".") + " can crash a guest whose live migration sends more than " +
		"32 GiB over one connection; remove live_migration_permit_post_copy and " +
		"live_migration_parallel_connections, or install GnuTLS 3.8.11"
	return driver.HostCheck{Name: "gnutls", Text: text}, slices.Compare(version, []int{3, 8, 11}) < 0
}
