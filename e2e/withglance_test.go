//go:build e2e

package e2e

import (
	"context"
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
	"github.com/stretchr/testify/require"
)

// TestWithGlance uses Debian's Keystone and Glance in place of Kilonova's. Instances are built from
// Glance's images, and snapshots are stored there.
func TestWithGlance(t *testing.T) {
	// Not parallel: beside the tests with real guests, Keystone misses the timeout of the agent.
	keystone, _ := startKeystone(t)
	s := newOperator(t, keystone)
	glance, killGlance := startGlance(t, keystone)
	f := &fleet{t: t, net: nextNet()}
	a := f.config("one", f.net+".1", fmt.Sprintf(`
server {
  enabled = true
  bootstrap_expect = 1
  identity {
    mode          = "keystone"
    auth_url      = %q
    username      = "kilonova"
    password_file = %q
    project       = "service"
  }
  image {
    mode     = "glance"
    endpoint = %q
  }
}
client {
  enabled = true
  drivers = ["fake"]
}
plugin "fake" {
  config {
    image_formats = ["raw", "qcow2"]
  }
}
`, keystone, s.secret, glance))
	s.serves("compute", "nova", a.url()+"/compute/v2.1")
	s.serves("image", "glance", glance)
	anna := s.anna()
	a.start()
	a.healthy()
	resp, err := http.Get(a.url() + "/image/v2/images")
	require.NoError(t, err)
	resp.Body.Close()
	require.Equal(t, 404, resp.StatusCode, "Kilonova must not serve an Image API")

	disk := filepath.Join(t.TempDir(), "disk")
	data := []byte(strings.Repeat("a disk ", 100_000))
	require.NoError(t, os.WriteFile(disk, data, 0o600))
	s.run("flavor", "create", "--ram", "64", "--disk", "1", "--vcpus", "1", "small")
	s.run("image", "create", "--disk-format", "raw", "--container-format", "bare", "--public", "--property",
		"os_distro=debian", "--file", disk, "base")
	s.kilonova("image", "create", "-disk-format", "raw", "admins", disk)
	anna.run("server", "create", "--flavor", "small", "--image", "base", "--wait", "first")
	sum := sha512.Sum512(data)
	require.NotEmpty(t, glob(t, a.dir, hex.EncodeToString(sum[:])), "the host has not cached the image")

	var first, admins struct{ ID string }
	anna.json(&first, "server", "show", "first")
	s.json(&admins, "image", "show", "admins")
	g := &glanceUser{cloud: loginAt(t, keystone, "anna", "anna-s3cret", "web"), stock: anna, agent: a,
		instance: first.ID}
	t.Run("images hidden by Glance cannot be used", func(t *testing.T) {
		_, err := g.send(http.MethodPost, g.url()+"/action", fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, admins.ID))
		require.ErrorContains(t, err, "Can not find requested image")
		code, text := send(t, http.MethodGet, a.url()+"/compute/v2.1/images/detail", g.provider.Token())
		require.Equal(t, 200, code, text)
		require.Contains(t, text, `"base"`)
		require.NotContains(t, text, `"admins"`)
		require.Contains(t, text, glance+"/images/")
	})
	t.Run("snapshots are stored in Glance", g.snapshot)
	t.Run("backups are rotated in Glance", g.backups)
	t.Run("the disk of a shelved instance is deleted when it is unshelved", g.shelve)
	t.Run("instances run on while Glance is down", func(t *testing.T) {
		killGlance()
		g.act(`{"os-stop": null}`)
		waitStatus(t, g.cloud, time.Minute, "SHUTOFF", first.ID)
		code, text := send(t, http.MethodGet, a.url()+"/compute/v2.1/images", g.provider.Token())
		require.Equal(t, 503, code, text)
		require.Contains(t, text, "The Image service is unavailable. Try again later.")
	})
}

// glanceUser is a user with one instance and images in Glance.
type glanceUser struct {
	*cloud
	stock    *stock
	agent    *agent
	instance string
}

func (g *glanceUser) url() string { return g.agent.url() + "/compute/v2.1/servers/" + g.instance }

// act sends an action to the instance.
func (g *glanceUser) act(body string) {
	g.t.Helper()
	_, err := g.send(http.MethodPost, g.url()+"/action", body)
	require.NoError(g.t, err)
}

// pollImages waits until the user has exactly the images in want, each given as "NAME STATUS" and
// sorted.
func (g *glanceUser) pollImages(want ...string) {
	g.t.Helper()
	eventually(g.t, time.Minute, "images in Glance: "+strings.Join(want, ", "), func() error {
		var got []string
		pages, err := images.List(g.image, images.ListOpts{Owner: imageOwner(g.cloud)}).AllPages(context.Background())
		if err != nil {
			return err
		}
		list, err := images.ExtractImages(pages)
		for _, i := range list {
			got = append(got, i.Name+" "+string(i.Status))
		}
		if slices.Sort(got); err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("there are %q", got)
		}
		return err
	})
}

func (g *glanceUser) snapshot(t *testing.T) {
	g.stock.run("server", "image", "create", "--name", "snap", "--wait", "first")
	var snap struct {
		ID, Status string
		Properties map[string]any
	}
	g.stock.json(&snap, "image", "show", "snap")
	require.Equal(t, "active", snap.Status)
	require.Equal(t, "debian", snap.Properties["os_distro"])
	require.Equal(t, "snapshot", snap.Properties["image_type"])
	g.act(fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, snap.ID))
	waitStatus(t, g.cloud, time.Minute, "ACTIVE", g.instance)
}

func (g *glanceUser) backups(t *testing.T) {
	for n, have := range [][]string{{"monday active", "snap active"},
		{"monday active", "snap active", "tuesday active"}, {"snap active", "tuesday active", "wednesday active"}} {
		// the previous backup appears in Glance shortly before its task ends
		eventually(t, time.Minute, "start of the next backup", func() error {
			_, err := g.send(http.MethodPost, g.url()+"/action",
				fmt.Sprintf(`{"createBackup": {"name": %q, "backup_type": "daily", "rotation": 2}}`,
					[]string{"monday", "tuesday", "wednesday"}[n]))
			return err
		})
		g.pollImages(have...)
	}
}

func (g *glanceUser) shelve(t *testing.T) {
	eventually(t, time.Minute, "start of shelving", func() error {
		_, err := g.send(http.MethodPost, g.url()+"/action", `{"shelve": null}`)
		return err
	})
	waitStatus(t, g.cloud, time.Minute, "SHELVED_OFFLOADED", g.instance)
	g.pollImages("first-shelved active", "snap active", "tuesday active", "wednesday active")
	var disk struct{ ID string }
	g.stock.json(&disk, "image", "show", "first-shelved")
	require.ErrorContains(t, images.Delete(t.Context(), g.image, disk.ID).ExtractErr(), "is protected")
	g.act(`{"unshelve": null}`)
	waitStatus(t, g.cloud, time.Minute, "ACTIVE", g.instance)
	g.pollImages("snap active", "tuesday active", "wednesday active")
}

// imageOwner returns the id of the login's project.
func imageOwner(c *cloud) string {
	r, ok := c.provider.GetAuthResult().(tokens.CreateResult)
	require.True(c.t, ok)
	p, err := r.ExtractProject()
	require.NoError(c.t, err)
	return p.ID
}

// glob returns the files below dir whose names have the prefix.
func glob(t *testing.T, dir, prefix string) (found []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err == nil && strings.HasPrefix(d.Name(), prefix) {
			found = append(found, path)
		}
		return nil
	}))
	return found
}

// send sends a request with a token and returns the status and the body.
func send(t *testing.T, method, url, token string) (int, string) {
	t.Helper()
	req, err := http.NewRequest(method, url, nil)
	require.NoError(t, err)
	req.Header.Set("X-Auth-Token", token)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}
