package glance_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/external/glance"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	identityapi "github.com/kilonova-cloud/kilonova/server/identity/api"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/image"
	imageapi "github.com/kilonova-cloud/kilonova/server/image/api"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// harness is a Kilonova Image service in place of Glance, and a client of it with its own core. The
// e2e tests use a real Glance.
type harness struct {
	*apitest.Cloud
	server   *httptest.Server
	core     *coretest.Core
	client   *glance.Client
	images   *glance.Images
	log      bytes.Buffer
	now      time.Time
	change   func(*http.Request, *httptest.ResponseRecorder) // if set, modifies each response
	requests atomic.Int64
	down     atomic.Bool
}

func newHarness(t *testing.T) *harness {
	t.Helper()
	w := &harness{Cloud: apitest.New(t, identity.Options{TokenTTL: 12 * time.Hour}), core: coretest.New(),
		now: time.Now()}
	store, err := blob.Open(t.TempDir(), nil)
	require.NoError(t, err)
	w.Core.BlobStore = blob.Single{Store: store, ServerID: "s"}
	h, err := httpapi.NewHandler(w.Core,
		append(identityapi.Services(w.Core, w.Auth, identity.Options{
			Now: w.Now, Passwords: identity.NewPasswords(4, 0, 0)}),
			imageapi.Services(image.New(w.Core, image.Options{}))...), httpapi.Options{Auth: w.Auth})
	require.NoError(t, err)
	w.server = httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		w.requests.Add(1)
		if w.down.Load() {
			rw.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		if w.change == nil {
			h.ServeHTTP(rw, r)
			return
		}
		rec := httptest.NewRecorder()
		h.ServeHTTP(rec, r)
		w.change(r, rec)
		for k, v := range rec.Header() {
			rw.Header()[k] = v
		}
		rw.Header().Del("Content-Length")
		rw.WriteHeader(rec.Code)
		_, _ = rw.Write(rec.Body.Bytes())
	}))
	t.Cleanup(w.server.Close)
	transport := &http.Transport{DisableKeepAlives: true}
	w.client = glance.New(glance.Config{Endpoint: w.server.URL + "/image/", AuthURL: w.server.URL + "/identity/v3",
		Username: "admin", Password: apitest.AdminPassword, Project: "admin", PageSize: 3,
		Transport: transport, Now: func() time.Time { return w.now },
		Logger: hclog.New(&hclog.LoggerOptions{Output: &w.log, Level: hclog.Trace})})
	w.images = w.client.Images(w.core)
	return w
}

// withToken returns the caller of a request with the token.
func withToken(token string) policy.Caller { return policy.Caller{Token: policy.NewSecret(token)} }

// image creates an image on the server and uploads data unless it is nil.
func (w *harness) image(token, body string, data []byte) string {
	w.T.Helper()
	id := w.ask(201, token, http.MethodPost, "/v2/images", body, "application/json")
	if data != nil {
		w.ask(204, token, http.MethodPut, "/v2/images/"+id+"/file", string(data), "application/octet-stream")
	}
	return id
}

// ask sends a request to the server and returns the id in the response, if any.
func (w *harness) ask(status int, token, method, path, body, media string) string {
	w.T.Helper()
	req, err := http.NewRequestWithContext(w.T.Context(), method, w.server.URL+"/image"+path, strings.NewReader(body))
	require.NoError(w.T, err)
	req.Header.Set("X-Auth-Token", token)
	req.Header.Set("Content-Type", media)
	req.Header.Set("Accept", "application/json")
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := c.Do(req)
	require.NoError(w.T, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	require.NoError(w.T, err)
	require.Equal(w.T, status, resp.StatusCode, "%s", b)
	_, id, _ := strings.Cut(string(b), `"id":"`)
	id, _, _ = strings.Cut(id, `"`)
	return id
}

const raw = `{"name": "base", "disk_format": "raw", "container_format": "bare", "min_disk": 1, "min_ram": 64, "os_distro": "debian", "tags": ["a"]}`

// known returns the image as the core's state has it.
func (w *harness) known(id string) *images.Image {
	return images.GetImage(w.core.Stale(), structs.ImageID(id))
}

// TestUse: users see only what Glance shows them. An image in use is copied to the state, and
// written again only when it has changed.
func TestUse(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	data := []byte("the data")
	id := w.image(w.DemoToken(), raw, data)
	sum := sha512.Sum512(data)
	i, err := w.images.Use(t.Context(), withToken(w.DemoToken()), strings.ToUpper(id))
	require.NoError(t, err)
	require.Equal(t, []any{"base", images.ImageActive, hex.EncodeToString(sum[:]), int64(len(data)), int64(1),
		int64(64), "debian", w.Demo.DefaultProjectID},
		[]any{i.Name, i.Status, i.SHA512, i.Size, i.MinDiskGiB, i.MinMemoryMiB, i.Properties["os_distro"], i.ProjectID})
	k := w.known(id)
	require.True(t, k.External)
	require.Equal(t, []string{images.StoreGlance}, k.StoreIDs())
	_, err = w.images.Use(t.Context(), withToken(w.DemoToken()), id)
	require.NoError(t, err)
	require.Equal(t, k.ModifyIndex, w.known(id).ModifyIndex, "the unchanged image was written again")
	w.ask(200, w.DemoToken(), http.MethodPatch, "/v2/images/"+id,
		`[{"op": "add", "path": "/hw_disk_bus", "value": "scsi"}]`, "application/openstack-images-v2.1-json-patch")
	_, err = w.images.Use(t.Context(), withToken(w.AdminToken()), id)
	require.NoError(t, err)
	require.Equal(t, "scsi", w.known(id).Properties["hw_disk_bus"])

	bare := w.image(w.DemoToken(), `{"name": "bare", "disk_format": "raw", "container_format": "bare"}`, data)
	for range 2 {
		_, err = w.images.Use(t.Context(), withToken(w.DemoToken()), bare)
		require.NoError(t, err)
		require.Equal(t, w.known(bare).CreateIndex, w.known(bare).ModifyIndex,
			"an image without tags and properties was written again")
	}

	hers := w.image(w.AdminToken(), raw, data)
	for _, id := range []string{hers, "00000000-0000-0000-0000-000000000000", "../images/" + id, "?x"} {
		_, err = w.images.Use(t.Context(), withToken(w.DemoToken()), id)
		require.Equal(t, structs.KindNotFound, structs.KindOf(err), "%s: %v", id, err)
	}
	require.Nil(t, w.known(hers))
	empty := w.image(w.DemoToken(), raw, nil)
	i, err = w.images.Use(t.Context(), withToken(w.DemoToken()), empty)
	require.NoError(t, err)
	require.Equal(t, images.ImageQueued, i.Status)
	require.Nil(t, w.known(empty), "an image without data cannot be used")
	_, err = w.images.Use(t.Context(), withToken("no token"), id)
	require.Equal(t, structs.KindUnauthorized, structs.KindOf(err))
}

// changeRecords overwrites attributes of the images that the server returns. It calls download, if
// set, for each response with data.
func (w *harness) changeRecords(attributes map[string]any, download func()) {
	w.change = func(r *http.Request, rec *httptest.ResponseRecorder) {
		var record map[string]any
		if strings.HasSuffix(r.URL.Path, "/file") && download != nil {
			download()
		} else if strings.Contains(r.URL.Path, "/images/") && json.Unmarshal(rec.Body.Bytes(), &record) == nil {
			maps.Copy(record, attributes)
			rec.Body.Reset()
			_ = json.NewEncoder(rec.Body).Encode(record)
		}
	}
}

// TestUseWithoutHash: the first use computes the SHA-512 that hosts verify the data with.
func TestUseWithoutHash(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	data, demo := []byte("data"), withToken(w.DemoToken())
	for _, attributes := range []map[string]any{
		{"os_hash_algo": nil, "os_hash_value": nil, "checksum": nil, "size": nil}, // added as a location
		{"os_hash_algo": "sha512", "os_hash_value": nil},
		{"os_hash_algo": "sha256", "os_hash_value": fmt.Sprintf("%x", sha256.Sum256(data))},
	} {
		id := w.image(w.DemoToken(), raw, data)
		var downloads atomic.Int64
		w.changeRecords(attributes, func() { downloads.Add(1) })
		for _, server := range []*glance.Images{w.images, w.client.Images(w.core)} {
			i, err := server.Use(t.Context(), demo, id)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("%x", sha512.Sum512(data)), i.SHA512)
		}
		require.EqualValues(t, 1, downloads.Load())
		r, _, err := w.client.Open(t.Context(), w.core, w.known(id))
		require.NoError(t, err)
		got, err := io.ReadAll(r)
		require.NoError(t, errors.Join(err, r.Close()))
		require.Equal(t, data, got)
		w.change = nil
	}
	for _, attributes := range []map[string]any{{"os_hash_algo": nil, "checksum": "00"},
		{"os_hash_algo": nil, "size": 5}, {"os_hash_algo": "sha256"}} {
		id := w.image(w.DemoToken(), raw, data)
		w.changeRecords(attributes, nil)
		_, err := w.images.Use(t.Context(), demo, id)
		require.ErrorContains(t, err, "does not have the size or checksum")
		require.Nil(t, w.known(id))
		w.change = nil
	}
}

// TestHashOutlastsRequest: the download of a large image goes on when its request has ended.
func TestHashOutlastsRequest(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	id := w.image(w.DemoToken(), raw, []byte("data"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	answered := make(chan struct{})
	w.changeRecords(map[string]any{"os_hash_algo": nil}, func() { cancel(); <-answered })
	_, err := w.images.Use(ctx, withToken(w.DemoToken()), id)
	close(answered)
	require.Equal(t, structs.KindConflict, structs.KindOf(err), "%v", err)
	require.Eventually(t, func() bool { return w.known(id) != nil }, 10*time.Second, time.Millisecond)
}

func TestListChangeDelete(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	var ids []string
	for range 7 {
		ids = append(ids, w.image(w.DemoToken(), raw, nil))
		w.Pass(time.Second)
	}
	w.image(w.AdminToken(), raw, nil)
	list := func(also string) (got []string) {
		seq, err := w.images.List(t.Context(), withToken(w.DemoToken()), also)
		require.NoError(t, err)
		for i := range seq {
			got = append(got, string(i.ID))
		}
		return got
	}
	require.ElementsMatch(t, ids, list(""))
	hidden := w.image(w.DemoToken(), `{"name": "h", "os_hidden": true}`, nil)
	require.NotContains(t, list(""), hidden)
	require.Contains(t, list(hidden), hidden)
	require.Len(t, list("00000000-0000-0000-0000-000000000000"), len(ids), "an unknown image is left out")

	demo, id := withToken(w.DemoToken()), ids[0]
	require.NoError(t, w.images.ChangeProperties(t.Context(), demo, id, func(m map[string]string) error {
		clear(m)
		m["os_distro"], m["a/b~c"] = "fedora", "1"
		return nil
	}))
	i, err := w.images.Show(t.Context(), demo, ids[0])
	require.NoError(t, err)
	require.Equal(t, map[string]string{"os_distro": "fedora", "a/b~c": "1"}, i.Properties)
	require.NoError(t, w.images.ChangeProperties(t.Context(), demo, id, func(m map[string]string) error {
		delete(m, "os_distro")
		return nil
	}))
	i, err = w.images.Show(t.Context(), demo, ids[0])
	require.NoError(t, err)
	require.Equal(t, map[string]string{"a/b~c": "1"}, i.Properties)
	asked := w.requests.Load()
	require.NoError(t, w.images.ChangeProperties(t.Context(), demo, id, func(map[string]string) error { return nil }))
	require.Equal(t, asked+1, w.requests.Load(), "an empty patch was sent")
	for _, name := range []string{"visibility", "locations", "os_glance_x"} {
		err := w.images.ChangeProperties(t.Context(), demo, id, func(m map[string]string) error {
			m[name] = "public"
			return nil
		})
		require.Equal(t, structs.KindForbidden, structs.KindOf(err), name)
	}

	public := w.image(w.AdminToken(), strings.Replace(raw, `"tags"`, `"visibility": "public", "tags"`, 1), nil)
	require.Equal(t, structs.KindForbidden, structs.KindOf(w.images.Delete(t.Context(), demo, public)))
	require.NoError(t, w.images.Delete(t.Context(), demo, ids[1]))
	require.Equal(t, structs.KindNotFound, structs.KindOf(w.images.Delete(t.Context(), demo, ids[1])))
}

// newSnapshot creates an image for an instance, as the Compute API does.
func (w *harness) newSnapshot(kind string) (*images.Image, func()) {
	w.T.Helper()
	i := &images.Image{ID: structs.ImageID(nomadlike.NewUUID()), Name: "snap", Visibility: "private",
		Status: images.ImageQueued, ContainerFormat: "bare", DiskFormat: "qcow2", MinDiskGiB: 1,
		Properties: map[string]string{"image_type": kind, "instance_uuid": "ins", "checksum": "is no property",
			"os_glance_x": "nor this"}}
	undo, err := w.images.Create(w.T.Context(), withToken(w.DemoToken()), i)
	require.NoError(w.T, err)
	return i, undo
}

// TestCreateAndReceive: the caller's token creates the image, the service user uploads the data in
// the format that the host produced. Repeating the upload is harmless.
func TestCreateAndReceive(t *testing.T) {
	t.Parallel()
	w, ctx := newHarness(t), t.Context()
	i, undo := w.newSnapshot("snapshot")
	require.True(t, i.External)
	require.Equal(t, w.Demo.DefaultProjectID, i.ProjectID)
	require.Equal(t, map[string]string{"image_type": "snapshot", "instance_uuid": "ins"}, i.Properties)
	data := []byte("a raw disk")
	sum := sha512.Sum512(data)
	sums := nomadlike.BlobSums{Size: int64(len(data)), SHA512: hex.EncodeToString(sum[:])}
	for range 2 {
		require.NoError(t, w.client.Receive(ctx, i, "raw", sums, bytes.NewReader(data)))
	}
	got, err := w.images.Show(t.Context(), withToken(w.DemoToken()), string(i.ID))
	require.NoError(t, err)
	require.Equal(t, []any{images.ImageActive, "raw", sums.SHA512}, []any{got.Status, got.DiskFormat, got.SHA512})
	sums.SHA512 = "other"
	require.Equal(t, structs.KindConflict,
		structs.KindOf(w.client.Receive(ctx, i, "raw", sums, strings.NewReader("other data"))))

	r, size, err := w.client.Open(ctx, nil, got)
	require.NoError(t, err)
	require.Equal(t, int64(len(data)), size)
	b, err := io.ReadAll(r)
	require.NoError(t, err)
	require.Equal(t, data, b)
	require.NoError(t, r.Close())
	wrong := got.Copy()
	wrong.SHA512 = strings.Repeat("0", 128)
	r, _, err = w.client.Open(ctx, nil, wrong)
	require.NoError(t, err)
	_, err = io.ReadAll(r)
	require.ErrorContains(t, err, "damaged")
	require.NoError(t, r.Close())

	undo()
	_, err = w.images.Show(t.Context(), withToken(w.DemoToken()), string(i.ID))
	require.Equal(t, structs.KindNotFound, structs.KindOf(err))
	require.Equal(t, structs.KindNotFound, structs.KindOf(w.client.Receive(ctx, i, "raw", sums, bytes.NewReader(data))),
		"the image has been deleted")
	_, _, err = w.client.Open(ctx, nil, got)
	require.Equal(t, structs.KindNotFound, structs.KindOf(err))
}

// put writes an external image to the state.
func (w *harness) put(i images.Image) images.Image {
	w.T.Helper()
	_, err := images.ImageMirror.Propose(context.Background(), w.core, &images.ImageMirrorRequest{Image: i})
	require.NoError(w.T, err)
	return *w.known(string(i.ID))
}

// TestDeletedBackupsDoNotCount: backups that a user deleted in Glance are removed from the state
// before the next backup, so rotation does not count them.
func TestDeletedBackupsDoNotCount(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	properties := map[string]string{"image_type": "backup", "instance_uuid": "ins"}
	there := w.image(w.DemoToken(), raw, []byte("x"))
	for _, id := range []string{there, "gone"} {
		w.put(images.Image{ID: structs.ImageID(id), Status: images.ImageActive, Properties: properties})
	}
	w.put(images.Image{ID: "another's", Status: images.ImageActive, Properties: map[string]string{
		"image_type": "backup", "instance_uuid": "other"}})
	w.newSnapshot("snapshot")
	require.NotNil(t, w.known("gone"), "only backups are checked")
	w.newSnapshot("backup")
	require.Nil(t, w.known("gone"))
	require.NotNil(t, w.known(there))
	require.NotNil(t, w.known("another's"))
}

func TestDeleteSparesTheOnlyDiskOfAnInstance(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	id := w.image(w.DemoToken(), raw, []byte("x"))
	w.core.Write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: "i", ProjectID: "p", VM: instances.VMShelvedOffloaded,
			ShelvedImageID: structs.ImageID(id)})
	})
	require.ErrorContains(t, w.images.Delete(t.Context(), withToken(w.DemoToken()), id), "only copy")
	w.ask(200, w.DemoToken(), http.MethodGet, "/v2/images/"+id, "", "")
}

// shelve gives an image to an instance with the same id.
func (w *harness) shelve(id string, vm instances.VMState) {
	w.core.Write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: structs.InstanceID(id), ProjectID: "p", VM: vm,
			ShelvedImageID: structs.ImageID(id)})
	})
}

func TestGlanceKeepsTheImagesOfShelvedInstances(t *testing.T) {
	t.Parallel()
	w, ctx := newHarness(t), t.Context()
	k := w.client.NewKeeper()
	round := func() error {
		w.now = w.now.Add(time.Minute)
		return k.Round(ctx, w.core.Stale(), w.core)
	}
	remove := func(status int, id string) { w.ask(status, w.DemoToken(), http.MethodDelete, "/v2/images/"+id, "", "") }
	var offloaded, shelved string // by a release that did not protect them
	for id, vm := range map[*string]instances.VMState{&offloaded: instances.VMShelvedOffloaded,
		&shelved: instances.VMShelved} {
		*id = w.image(w.DemoToken(), raw, []byte("x"))
		w.put(images.Image{ID: structs.ImageID(*id), Status: images.ImageActive})
		w.shelve(*id, vm)
	}
	w.down.Store(true)
	require.ErrorContains(t, round(), "cannot protect image ")
	w.down.Store(false)
	require.NoError(t, round())
	remove(403, offloaded)
	remove(403, shelved)

	w.ask(200, w.DemoToken(), http.MethodPatch, "/v2/images/"+shelved,
		`[{"op": "replace", "path": "/protected", "value": false}]`, "application/openstack-images-v2.1-json-patch")
	require.NoError(t, w.client.CheckImage(ctx, structs.ImageID(shelved)))
	remove(204, shelved)
	require.ErrorContains(t, w.client.CheckImage(ctx, structs.ImageID(shelved)), "Not Found")

	w.core.Write(func(tx *state.Txn) { images.DropImage(tx, structs.ImageID(offloaded)) }) // as an unshelve does
	require.NoError(t, round())
	w.ask(404, w.DemoToken(), http.MethodGet, "/v2/images/"+offloaded, "", "")

	w.put(images.Image{ID: "hidden", Status: images.ImageActive})
	w.shelve("hidden", instances.VMShelvedOffloaded)
	require.ErrorContains(t, round(), "of the shelved instance hidden")
	require.NotNil(t, w.known("hidden"), "Glance may show it again")
}

func TestCreateOfAProtectedImageIsUndone(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	i := &images.Image{ID: structs.ImageID(nomadlike.NewUUID()), Visibility: "private", DiskFormat: "raw",
		ContainerFormat: "bare", Protected: true}
	undo, err := w.images.Create(t.Context(), withToken(w.DemoToken()), i)
	require.NoError(t, err)
	w.ask(403, w.DemoToken(), http.MethodDelete, "/v2/images/"+string(i.ID), "", "")
	undo()
	w.ask(404, w.DemoToken(), http.MethodGet, "/v2/images/"+string(i.ID), "", "")
}

// TestKeeper: images deleted in the state are deleted in Glance, too. Unused images are only
// removed from the state, after a day.
func TestKeeper(t *testing.T) {
	t.Parallel()
	w, ctx := newHarness(t), t.Context()
	k := w.client.NewKeeper()
	round := func() { require.NoError(t, k.Round(ctx, w.core.Stale(), w.core)) }
	use := func() string {
		id := w.image(w.DemoToken(), raw, []byte("x"))
		_, err := w.images.Use(t.Context(), withToken(w.DemoToken()), id)
		require.NoError(t, err)
		return id
	}
	drop := func(id string) {
		_, err := images.ImageDelete.Propose(ctx, w.core, &images.ImageDeleteRequest{ID: structs.ImageID(id)})
		require.NoError(t, err)
	}
	done, unused, used, protected := use(), use(), use(), use()
	w.ask(200, w.DemoToken(), http.MethodPatch, "/v2/images/"+protected,
		`[{"op": "replace", "path": "/protected", "value": true}]`, "application/openstack-images-v2.1-json-patch")
	drop(done)
	drop(protected)
	w.put(images.Image{ID: "gone", Status: images.ImageActive})
	drop("gone")
	_, err := instances.FlavorCreate.Propose(ctx, w.core, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "f", Name: "f"}})
	require.NoError(t, err)
	_, err = instances.QuotaSet.Propose(ctx, w.core, &instances.QuotaSetRequest{
		Quota: instances.Quota{ProjectID: "p", Limits: settings.UnlimitedQuota()}})
	require.NoError(t, err)
	_, err = commands.InstanceCreate.Propose(ctx, w.core, &instances.InstanceCreateRequest{
		Instances:  []instances.Instance{{ID: "i", ProjectID: "p", ImageID: structs.ImageID(used)}},
		Operations: []instances.Operation{{ID: "o", InstanceID: "i", ProjectID: "p", Kind: instances.OpBuild}},
		Evaluations: []instances.Evaluation{
			{ID: "e", InstanceID: "i", OperationID: "o", Status: instances.EvalPending}}})
	require.NoError(t, err)

	w.down.Store(true)
	dutytest.Fails(t, "cannot delete image ", func(ctx context.Context) { k.Run(ctx, w.core) })
	require.NotNil(t, w.known(done), "the deletion failed and must be retried")
	w.down.Store(false)
	round()
	for _, id := range []string{done, protected, "gone"} {
		require.Nil(t, w.known(id))
	}
	w.ask(404, w.DemoToken(), http.MethodGet, "/v2/images/"+done, "", "")
	w.ask(200, w.DemoToken(), http.MethodGet, "/v2/images/"+protected, "", "")
	w.now = w.now.Add(25 * time.Hour)
	round()
	require.Nil(t, w.known(unused))
	require.NotNil(t, w.known(used))
	w.ask(200, w.DemoToken(), http.MethodGet, "/v2/images/"+unused, "", "")
}

// The keeper must not remove an image between its lookup and the creation of the instance.
func TestKeeperSparesAnImageThatIsAboutToBeUsed(t *testing.T) {
	t.Parallel()
	for _, keeperReadsFirst := range []bool{false, true} {
		w, ctx := newHarness(t), t.Context()
		k, id := w.client.NewKeeper(), w.image(w.DemoToken(), raw, []byte("x"))
		_, err := w.images.Use(ctx, withToken(w.DemoToken()), id)
		require.NoError(t, err)
		seen := w.core.Stale()
		require.NoError(t, k.Round(ctx, seen, w.core))

		w.now = w.now.Add(25 * time.Hour)
		_, err = w.images.Use(ctx, withToken(w.DemoToken()), id)
		require.NoError(t, err)
		if !keeperReadsFirst {
			seen = w.core.Stale()
		}
		require.NoError(t, k.Round(ctx, seen, w.core))
		require.NotNil(t, w.known(id), "keeperReadsFirst=%t", keeperReadsFirst)
	}
}

// TestSecrets: logs and errors contain neither passwords nor tokens.
func TestSecrets(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	require.NoError(t, w.client.Check(t.Context()))
	wrong := glance.New(glance.Config{Endpoint: w.server.URL + "/image", AuthURL: w.server.URL + "/identity/v3",
		Username: "admin", Password: "wr0ng-s3cret", Project: "admin",
		Transport: &http.Transport{DisableKeepAlives: true},
		Logger:    hclog.New(&hclog.LoggerOptions{Output: &w.log, Level: hclog.Trace})})
	err := wrong.Check(t.Context())
	require.Equal(t, structs.KindUnavailable, structs.KindOf(err))
	require.ErrorContains(t, err, "Unauthorized")
	w.server.Close()
	text := w.DemoToken()
	_, show := w.images.Show(t.Context(), withToken(text), "x")
	require.Equal(t, structs.KindUnavailable, structs.KindOf(show))
	for _, said := range []string{w.log.String(), err.Error(), show.Error()} {
		for _, secret := range []string{"wr0ng-s3cret", apitest.AdminPassword, text} {
			require.NotContains(t, said, secret)
		}
	}
	require.Contains(t, w.log.String(), "request to the Image service failed")
}
