package vmware

import (
	"crypto/x509"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/settings"
)

// config is the driver's config block; website/docs/vmware.md explains the keys.
type config struct {
	URL           string                   `json:"url"`
	Username      string                   `json:"username"`
	Password      string                   `json:"password"`
	CAFile        string                   `json:"ca_file"`
	Datacenter    string                   `json:"datacenter"`
	Folder        string                   `json:"folder"`
	PollInterval  settings.Duration        `json:"poll_interval"`
	ImageLifetime settings.Duration        `json:"image_lifetime"`
	Clusters      map[string]clusterConfig `json:"clusters"`

	host  string // the key of this driver's cluster
	url   *url.URL
	roots *x509.CertPool // nil: the system's
}

type clusterConfig struct {
	Cluster   string `json:"cluster"`
	Datastore string `json:"datastore"`
}

func invalid(format string, args ...any) error {
	return driver.Errorf(driver.KindInvalid, "driver configuration: "+format, args...)
}

// parseConfig returns the settings for a host. The host "" is the only cluster.
func parseConfig(raw []byte, host string) (*config, error) {
	c := &config{PollInterval: settings.Duration(10 * time.Second), host: host,
		ImageLifetime: settings.Duration(24 * time.Hour)}
	err := settings.Decode(raw, c)
	if err != nil {
		return nil, err
	}
	// No message repeats the URL, which may have a password.
	if c.url, err = url.Parse(c.URL); err != nil || c.url.Scheme != "https" || c.url.Host == "" || c.url.User != nil {
		return nil, invalid(`invalid url (want one without credentials, for example "https://vcenter.example.org")`)
	}
	if c.url.Path == "" || c.url.Path == "/" {
		c.url.Path = "/sdk"
	}
	if c.Username == "" || c.Password == "" || c.Datacenter == "" || c.Folder == "" {
		return nil, invalid("a key is missing (want username, password, datacenter and folder)")
	}
	if c.CAFile != "" {
		pem, err := os.ReadFile(c.CAFile)
		if err != nil {
			return nil, invalid("invalid ca_file: %v", err)
		}
		if c.roots = x509.NewCertPool(); !c.roots.AppendCertsFromPEM(pem) {
			return nil, invalid("ca_file %s has no certificate (want PEM)", c.CAFile)
		}
	}
	return c, c.selectCluster()
}

// selectCluster checks the cluster of the host. A mistake in another one is that host's alone.
func (c *config) selectCluster() error {
	hosts := slices.Sorted(maps.Keys(c.Clusters))
	if c.host == "" && len(hosts) == 1 {
		c.host = hosts[0]
	}
	own, found := c.Clusters[c.host]
	if !found || !filepath.IsLocal(c.host) {
		return invalid("no cluster for the host %q (want the keys of clusters, which are %q, in client { hosts })",
			c.host, hosts)
	}
	if own.Cluster == "" || own.Datastore == "" {
		return invalid("a key of %s is missing (want cluster and datastore)", c.host)
	}
	for _, other := range hosts {
		if other != c.host && c.Clusters[other].Cluster == own.Cluster {
			return invalid("%s and %s name the same cluster (want one host for each)", c.host, other)
		}
	}
	return nil
}
