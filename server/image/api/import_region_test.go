package api

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/image/store"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// otherRegion implements image.Regions with a second cloud.
type otherRegion struct {
	*cloud
	mu      sync.Mutex
	offsets []int64                           // that were asked for
	pass    func(data []byte) ([]byte, error) // if set, what a call gets of the rest of the data
}

func (o *otherRegion) Transport(string) http.RoundTripper { return o }

func (o *otherRegion) RoundTrip(r *http.Request) (*http.Response, error) {
	r.URL, _ = url.Parse(o.url + r.URL.RequestURI())
	return (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
}

func (o *otherRegion) OpenBlob(ctx context.Context, _, sha512 string, offset int64) (io.ReadCloser, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.offsets = append(o.offsets, offset)
	stores, _ := store.NewSet("")
	r, err := stores.OpenByHash(ctx, o.core, sha512, offset)
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }()
	data, err := io.ReadAll(r)
	if o.pass != nil {
		data, err = o.pass(data)
	}
	return io.NopCloser(bytes.NewReader(data)), err
}

// twoRegions returns a cloud, and the region "east" with a private image of member.
func twoRegions(t *testing.T) (west *cloud, east *otherRegion, id string) {
	east = &otherRegion{cloud: newCloud(t, nil)}
	west = newCloud(t, func(o *image.Options) { o.Regions = east })
	_, err := regions.TokenCreate.Propose(t.Context(), west.core, &regions.TokenCreateRequest{
		Token: regions.Token{Hash: "hash", Region: "north"}, Own: regions.Region{Name: "east"}})
	require.NoError(t, err)
	id = east.image(member, `{"name": "base", "disk_format": "raw", "container_format": "bare", "tags": ["t"],
		"visibility": "private", "min_ram": 64, "hw_disk_bus": "scsi", "Size": "large"}`)
	east.put(member, id, []byte("0123456789")).want(t, 204)
	return west, east, id
}

func fromEast(id string) string {
	return fmt.Sprintf(`{"method": {"name": "glance-download", "glance_region": "east", "glance_image_id": %q}}`, id)
}

func TestImportFromARegionResumesAndSendsDataOnce(t *testing.T) {
	t.Parallel()
	west, east, source := twoRegions(t)
	east.pass = func(data []byte) ([]byte, error) { return data[:min(len(data), 6)], nil }
	for range 2 {
		id := west.image(member, `{"name": "mine"}`)
		west.doImport(member, id, fromEast(source)).want(t, 202)
		west.waitFor(id, "active")
		west.get(member, "/v2/images/"+id+"/file").want(t, 200, "0123456789")
		i := west.stored(id)
		require.Equal(t, []string{"mine", "raw", "scsi", ""},
			[]string{i.Name, i.DiskFormat, i.Properties["hw_disk_bus"], i.Properties["Size"]})
		require.Equal(t, []int64{0, 6}, east.offsets)
	}
}

func TestImportFromARegionIsRefused(t *testing.T) {
	t.Parallel()
	west, east, source := twoRegions(t)
	id, foreign := west.image(member, rawImage), west.image(other, rawImage)
	west.doImport(other, foreign, fromEast(source)).want(t, 400, "Region east has no such image")
	west.doImport(member, id, `{"method": {"name": "glance-download"}}`).want(t, 400, "glance_region")
	west.doImport(member, id, fromEast("")).want(t, 400, "glance_image_id")
	west.doImport(member, id, fromEast("../x")).want(t, 400, "does not look like a UUID")
	west.doImport(member, id, strings.Replace(fromEast(source), "east", "mars", 1)).want(t, 400, "unknown region")
	west.doImport(member, id, fromEast(east.image(member, rawImage))).want(t, 409, "is queued in region east")
	east.policy(`"download_image": "role:admin"`)
	west.doImport(member, id, fromEast(source)).want(t, 403, "does not allow you to download")
	require.Empty(t, east.offsets)
	require.EqualValues(t, "queued", west.stored(id).Status)
}

func TestImportFromARegionChecksTheData(t *testing.T) {
	t.Parallel()
	west, east, source := twoRegions(t)
	fails := func(why string) {
		id := west.image(member, rawImage)
		west.doImport(member, id, fromEast(source)).want(t, 202)
		west.waitFor(id, "queued")
		require.Contains(t, west.lastTask(id)["message"], why)
	}
	east.pass = func(data []byte) ([]byte, error) { return bytes.Repeat([]byte("x"), len(data)), nil }
	fails("does not have the image's SHA-512")
	east.pass = func([]byte) ([]byte, error) { return nil, structs.Errorf(structs.KindNotFound, "it is gone") }
	fails("it is gone")

	east.pass = nil
	wrong := east.stored(source).Copy()
	wrong.DiskFormat = "qcow2"
	_, err := images.ImageUpsert.Propose(t.Context(), east.core, &images.ImageUpsertRequest{Image: *wrong})
	require.NoError(t, err)
	fails("qcow2")
}

func callerOf(t *testing.T, token string) policy.Caller {
	claims, err := tokens{}.Verify(token)
	require.NoError(t, err)
	caller := claims.Caller(nil)
	caller.Token = policy.NewSecret(token)
	return caller
}

func TestCopyFromARegion(t *testing.T) {
	t.Parallel()
	west, east, id := twoRegions(t)
	service := image.New(west.core, image.Options{Regions: east})
	copyAs := func(token string) error {
		return service.CopyFrom(t.Context(), callerOf(t, token), "east", structs.ImageID(id))
	}
	remove := func() { west.do(admin, "DELETE", "/v2/images/"+id, nil).want(t, 204) }
	east.patch(admin, id, `[{"op": "replace", "path": "/visibility", "value": "public"}]`).want(t, 200)
	for token, want := range map[string]string{other: "p1 public", admin: "p1 public"} {
		require.NoError(t, copyAs(token))
		require.NoError(t, copyAs(token))
		west.waitFor(id, "active")
		i, index := west.stored(id), west.stored(id).ModifyIndex
		require.Equal(t, want+" base [t] 64 scsi large", fmt.Sprint(i.ProjectID, " ", i.Visibility, " ", i.Name, " ",
			i.Tags, " ", i.MinMemoryMiB, " ", i.Properties["hw_disk_bus"], " ", i.Properties["Size"]))
		require.NoError(t, copyAs(token))
		require.Equal(t, index, west.stored(id).ModifyIndex)
		require.NoError(t, copyAs(member))
		west.do(other, "DELETE", "/v2/images/"+id, nil).want(t, 403)
		remove()
	}

	// A member takes no public name, and does not open a copy that an administrator has closed.
	west.image(admin, `{"name": "base", "visibility": "public"}`)
	require.NoError(t, copyAs(other))
	west.waitFor(id, "active")
	require.Equal(t, "community", west.stored(id).Visibility)
	west.patch(admin, id, `[{"op": "replace", "path": "/visibility", "value": "private"}]`).want(t, 200)
	require.ErrorContains(t, copyAs(other), "an image of another project has the id")
	remove()

	// A project that takes the id in advance does not get the data from an administrator.
	west.image(other, fmt.Sprintf(`{"id": %q, "disk_format": "raw", "container_format": "bare"}`, id))
	require.ErrorContains(t, copyAs(admin), "an image of another project has the id")
	west.put(other, id, []byte("different")).want(t, 204)
	require.ErrorContains(t, copyAs(other), "an image with other data has the id")
}

func TestAdministratorOpensAPrivateCopy(t *testing.T) {
	t.Parallel()
	west, east, id := twoRegions(t)
	service := image.New(west.core, image.Options{Regions: east})
	copyAs := func(token string) error {
		return service.CopyFrom(t.Context(), callerOf(t, token), "east", structs.ImageID(id))
	}
	show := func(visibility string) {
		east.patch(admin, id, `[{"op": "replace", "path": "/visibility", "value": "`+visibility+`"}]`).want(t, 200)
	}
	stored := func() string {
		i := west.stored(id)
		return fmt.Sprint(i.ProjectID, " ", i.Visibility, " ", i.Name, " ", i.Properties["hw_disk_bus"],
			i.Properties["own"])
	}
	show("shared")
	east.do(admin, "POST", "/v2/images/"+id+"/members", strings.NewReader(`{"member": "p2"}`),
		"Content-Type: application/json").want(t, 200)
	require.NoError(t, copyAs(other))
	show("public")
	west.waitFor(id, "active")
	west.patch(other, id, `[{"op": "replace", "path": "/name", "value": "mine"},
		{"op": "add", "path": "/own", "value": "!"}]`).want(t, 200)
	require.ErrorContains(t, copyAs(member), "`kilonova image copy -to "+regions.Own(west.core.Stale())+" "+id+"`")

	show("shared") // the project of the copy would lose it
	require.ErrorContains(t, copyAs(admin), "can delete it")
	require.Equal(t, "p2 private mine scsi!", stored())

	show("public")
	planned, err := service.PlanCopy(t.Context(), callerOf(t, admin), "east", id)
	require.NoError(t, err)
	_, err = service.Show(image.Assume(t.Context(), []*images.Image{planned}), callerOf(t, member), planned.ID)
	require.NoError(t, err)
	for _, token := range []string{admin, member, other} {
		require.NoError(t, copyAs(token))
		require.Equal(t, "p1 public base scsi", stored())
	}
	show("private")
	require.NoError(t, copyAs(admin))
	require.Equal(t, "p1 public base scsi", stored())
}

func TestFederationOffersItsImportMethod(t *testing.T) {
	t.Parallel()
	west, _, _ := twoRegions(t)
	west.get(member, "/v2/info/import").want(t, 200, "glance-download")
	require.Contains(t, west.post(member, rawImage).Header.Get("OpenStack-image-import-methods"), "glance-download")
}

// An administrator's copy keeps its owner, and a job uses images with the rights of a member.
func TestAssumedCopyIsOnlyForThoseWhoWouldSeeIt(t *testing.T) {
	t.Parallel()
	west, east, id := twoRegions(t)
	service := image.New(west.core, image.Options{Regions: east})
	planned, err := service.PlanCopy(t.Context(), callerOf(t, admin), "east", id)
	require.NoError(t, err)
	ctx := image.Assume(t.Context(), []*images.Image{planned})
	for token, want := range map[string]bool{member: true, other: false} {
		_, err := service.Show(ctx, callerOf(t, token), planned.ID)
		require.Equal(t, want, err == nil, token)
		all, err := service.All(ctx, callerOf(t, token), "")
		require.NoError(t, err)
		require.Equal(t, want, slices.Contains(slices.Collect(all), planned), token)
	}
}
