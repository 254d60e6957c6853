//go:build e2e && linux

package tempest

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/stretchr/testify/require"
)

// cloud is a development agent with four fake hosts, and its administrator.
type cloud struct {
	t     *testing.T
	url   string
	admin *gophercloud.ProviderClient
}

// clouds numbers the loopback addresses of the agents.
var clouds atomic.Int32

// disk is the data of all images.
var disk = bytes.Repeat([]byte("disk"), 1024)

// startCloud starts an agent that writes its log into dir.
func startCloud(t *testing.T, dir string) *cloud {
	binary := os.Getenv("KILONOVA_BIN")
	require.NotEmpty(t, binary, "set KILONOVA_BIN, or run `make e2e-tempest`")
	log, err := os.Create(filepath.Join(dir, "agent.log"))
	require.NoError(t, err)
	defer log.Close()

	address := fmt.Sprintf("127.0.0.%d", clouds.Add(1))
	agent := exec.Command(binary, "agent", "-dev", "-driver", "fake", "-hosts", "4", "-config", "agent.hcl",
		"-bind", address, "-data-dir", t.TempDir())
	agent.Env = append(os.Environ(), "HOME="+t.TempDir())
	agent.Stdout, agent.Stderr = log, log
	require.NoError(t, agent.Start())
	t.Cleanup(func() {
		_ = agent.Process.Signal(syscall.SIGTERM)
		require.NoError(t, agent.Wait(), "see %s", log.Name())
	})
	require.Eventually(t, func() bool {
		output, _ := os.ReadFile(log.Name())
		return bytes.Contains(output, []byte("is ready"))
	}, 2*time.Minute, 100*time.Millisecond, "the agent is not ready: see %s", log.Name())

	c := &cloud{t: t, url: "http://" + address + ":4746"}
	c.admin, err = openstack.AuthenticatedClient(t.Context(), gophercloud.AuthOptions{
		IdentityEndpoint: c.url + "/identity/v3",
		Username:         "admin", Password: "kilonova", DomainName: "Default", TenantName: "admin",
	})
	require.NoError(t, err)
	return c
}

// answer has the fields that the setup reads from any answer.
type answer struct {
	ID         string
	Flavor     struct{ ID string }
	Networks   []struct{ ID string }
	Extensions []struct{ Alias string }
}

func (c *cloud) send(method, path, body string) (a answer) {
	_, err := c.admin.Request(c.t.Context(), method, c.url+path, &gophercloud.RequestOpts{
		RawBody:      strings.NewReader(body),
		MoreHeaders:  map[string]string{"Content-Type": "application/json"},
		OkCodes:      []int{http.StatusOK, http.StatusCreated},
		JSONResponse: &a,
	})
	require.NoError(c.t, err)
	return a
}

func (c *cloud) createImage(name string) string {
	const body = `{"name": %q, "disk_format": "raw", "container_format": "bare", "visibility": "public"}`
	id := c.send("POST", "/image/v2/images", fmt.Sprintf(body, name)).ID
	_, err := c.admin.Request(c.t.Context(), "PUT", c.url+"/image/v2/images/"+id+"/file", &gophercloud.RequestOpts{
		RawBody:     bytes.NewReader(disk),
		MoreHeaders: map[string]string{"Content-Type": "application/octet-stream"},
		OkCodes:     []int{http.StatusNoContent},
	})
	require.NoError(c.t, err)
	return id
}

func (c *cloud) createFlavor(name string, memory int) string {
	const body = `{"flavor": {"name": %q, "ram": %d, "vcpus": 1, "disk": 1}}`
	return c.send("POST", "/compute/v2.1/flavors", fmt.Sprintf(body, name, memory)).Flavor.ID
}

// extensions returns the aliases that an API advertises. Tempest skips the tests of the others.
func (c *cloud) extensions(prefix string) string {
	var aliases []string
	for _, extension := range c.send("GET", prefix+"/extensions", "").Extensions {
		aliases = append(aliases, extension.Alias)
	}
	return strings.Join(aliases, ",")
}

// prepare creates the resources that Tempest expects, and writes tempest.conf into dir.
func (c *cloud) prepare(dir string) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(disk)
	}))
	c.t.Cleanup(web.Close)
	c.send("POST", "/image/v2/metadefs/namespaces", `{"namespace": "Tempest", "visibility": "public",
		"resource_type_associations": [{"name": "OS::Glance::Image"}]}`)
	c.send("POST", "/network/v2.0/subnetpools", `{"subnetpool": {"name": "default", "is_default": true,
		"shared": true, "prefixes": ["10.200.0.0/22"], "default_prefixlen": 26}}`)
	public := c.send("GET", "/network/v2.0/networks?name=public", "").Networks
	require.Len(c.t, public, 1)

	values := map[string]string{
		"WORK":              dir,
		"AUTH_URL":          c.url + "/identity/v3",
		"IMAGE":             c.createImage("first"),
		"IMAGE_ALT":         c.createImage("second"),
		"IMAGE_URL":         web.URL + "/disk.raw",
		"FLAVOR":            c.createFlavor("m1.nano", 128),
		"FLAVOR_ALT":        c.createFlavor("m1.micro", 192),
		"PUBLIC_NET":        public[0].ID,
		"NET_EXTENSIONS":    c.extensions("/network/v2.0"),
		"VOLUME_EXTENSIONS": c.extensions("/volume/v3"),
	}
	settings := os.Expand(readFile(c.t, "tempest.conf"), func(name string) string { return values[name] })
	require.NoError(c.t, os.WriteFile(filepath.Join(dir, "tempest.conf"), []byte(settings), 0o600))
}
