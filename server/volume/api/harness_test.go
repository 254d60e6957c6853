package api

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The ids are those of the samples.
const (
	project      = "7c1f0e5b2a944d7f8f3b6a0d9e21c354"
	otherProject = "0000000000000000000000000000000b"
	user         = "51d2c8f0a7b94e3c9d6e5f4a3b2c1d0e"
	imageID      = "9e8d7c6b-5a49-4838-a726-150493827160"
	instanceID   = "0d9c8b7a-6f5e-4d3c-ab1a-998877665544"
	unknownID    = "99999999-9999-4999-8999-999999999999"
)

// tokens accepts admin, member, reader and guest of project, and other, a member of otherProject. A
// guest has a role that no rule names.
type tokens struct{}

func (tokens) Verify(text string) (*httpapi.Token, error) {
	roles := map[string][]string{"admin": {"admin", "member", "reader"}, "member": {"member", "reader"},
		"other": {"member", "reader"}, "reader": {"reader"}, "guest": {"guest"}}[text]
	switch {
	case roles == nil:
		return nil, errors.New("no token")
	case text == "other":
		return &httpapi.Token{UserID: "other", ProjectID: otherProject, Roles: roles}, nil
	}
	return &httpapi.Token{UserID: user, ProjectID: project, Roles: roles}, nil
}

// cloud is the API on the real state machine, with an image and an instance on host-a. It has
// host-a and host-b in the zone nova, and host-c in the zone far.
type cloud struct {
	t       testing.TB
	core    *coretest.Core
	hosts   volumestest.Hosts
	handler http.Handler
	rules   *policy.Live
	key     rootkey.Key
	vars    map[string]string // of scripts
}

func newCloud(t testing.TB) *cloud {
	t.Helper()
	c := &cloud{t: t, core: coretest.New(), rules: policy.NewLive(nil), vars: map[string]string{"project": project,
		"other": otherProject, "user": user, "image": imageID, "instance": instanceID, "unknown": unknownID,
		"default": string(volumes.DefaultTypeID)}}
	c.hosts = volumestest.Hosts{Proposer: c.core, State: c.core.Stale}
	for _, h := range [][2]string{{"host-a", "nova"}, {"host-b", "nova"}, {"host-c", "far"}} {
		require.NoError(t, c.hosts.AddHost(h[0], h[1]))
	}
	c.putImage(&images.Image{ID: imageID, Name: "tiny", ProjectID: project, Visibility: "private",
		Status: images.ImageActive, DiskFormat: "qcow2", ContainerFormat: "bare", Size: 27262976, VirtualSize: 2 << 30,
		MD5: "0123456789abcdef0123456789abcdef", SHA512: "sha", Properties: map[string]string{"hw_disk_bus": "virtio"}})
	c.core.Write(func(tx *state.Txn) {
		identities.PutProject(tx, &identities.Project{ID: project, Name: "own"})
		instances.PutInstance(tx, &instances.Instance{ID: instanceID, ProjectID: project, HostID: "host-a"})
	})
	c.key = c.key.Next()
	service := volume.New(c.core, volume.Options{Images: compute.ClusterImages(image.New(c.core, image.Options{})),
		RootKey: func() rootkey.Key { return c.key }})
	var err error
	c.handler, err = httpapi.NewHandler(c.core, Services(service), httpapi.Options{Auth: tokens{}, Policy: c.rules})
	require.NoError(t, err)
	return c
}

func (c *cloud) putImage(img *images.Image) {
	c.core.Write(func(tx *state.Txn) { images.PutImage(tx, img) })
}

// giveToInstance attaches a volume as Compute does, and returns the id of the attachment.
func (c *cloud) giveToInstance(id string) (attachment string, err error) {
	attachment = "d15c0000" + id[8:]
	c.core.Write(func(tx *state.Txn) {
		var a *volumes.Attachment
		if a, err = volumes.AddDisk(tx, volumes.Instance{ID: instanceID, HostID: "host-a"}, &volumes.DiskSpec{
			AttachmentID: structs.AttachmentID(attachment), VolumeID: structs.VolumeID(id)}, "", 1); err == nil {
			volumes.CompleteDisk(tx, a, 1)
		}
	})
	return attachment, err
}

// send sends a request, and checks that a refused one has changed nothing. who is a token, and may
// end in a microversion, such as member@3.0; the default is the newest. Paths that do not begin
// with /volume/ are below /volume/v3. Each header is "Name:value".
func (c *cloud) send(who, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	c.t.Helper()
	if !strings.HasPrefix(path, root+"/") {
		path = prefix + path
	}
	r := httptest.NewRequestWithContext(c.t.Context(), method, "http://127.0.0.1:4746"+path, strings.NewReader(body))
	token, version, versioned := strings.Cut(who, "@")
	if !versioned {
		version = "latest"
	}
	for _, h := range append(headers, "X-Auth-Token:"+token, "OpenStack-API-Version:volume "+version,
		"Content-Type:application/json") {
		name, value, _ := strings.Cut(h, ":")
		r.Header.Set(name, value)
	}
	before, w := c.core.Stale(), httptest.NewRecorder()
	c.handler.ServeHTTP(w, r)
	if w.Code >= 400 {
		require.Equal(c.t, records(before), records(c.core.Stale()), "after the refusal of %s %s", method, path)
	}
	return w
}

// records returns all that the service stores.
func records(rd state.Reader) []any {
	all := []any{slices.Collect(volumes.Volumes(rd)), slices.Collect(volumes.Snapshots(rd)),
		slices.Collect(volumes.Backups(rd)), slices.Collect(volumes.Attachments(rd)), slices.Collect(volumes.Types(rd)),
		slices.Collect(volumes.Transfers(rd)), slices.Collect(volumes.AllQoS(rd)), slices.Collect(volumes.Stores(rd)),
		slices.Collect(volumes.Messages(rd)), slices.Collect(images.Images(rd))}
	for _, p := range []structs.ProjectID{project, otherProject} {
		all = append(all, volumes.QuotaLimits(rd, p), volumes.QuotaUsage(rd, p))
	}
	return all
}
