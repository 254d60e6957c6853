package api_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
	imageapi "github.com/kilonova-cloud/kilonova/server/image/api"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	ownerProject  = "10000000000000000000000000000000"
	sharedProject = "20000000000000000000000000000000"
	otherProject  = "30000000000000000000000000000000"
	adminsProject = "40000000000000000000000000000000"
)

// personas are the callers whose rights are compared. Their tokens are their names.
var personas = apitest.Tokens{
	"reader":       {UserID: "u1", ProjectID: ownerProject, Roles: []string{"reader"}},
	"member":       {UserID: "u2", ProjectID: ownerProject, Roles: []string{"member", "reader"}},
	"manager":      {UserID: "u3", ProjectID: ownerProject, Roles: []string{"manager", "member", "reader"}},
	"service":      {UserID: "u4", ProjectID: ownerProject, Roles: []string{"service"}},
	"trustee":      {UserID: "u5", ProjectID: ownerProject, Roles: []string{"reader"}, TrustID: "t1"},
	"sharedMember": {UserID: "u6", ProjectID: sharedProject, Roles: []string{"member", "reader"}},
	"otherMember":  {UserID: "u7", ProjectID: otherProject, Roles: []string{"member", "reader"}},
	"admin":        {UserID: "u8", ProjectID: adminsProject, Roles: []string{"admin", "manager", "member", "reader"}},
	"unscoped":     {UserID: "u9"},
}

// imageCloud serves the Compute and the Image API on one state, under one policy.
type imageCloud struct {
	t       *testing.T
	core    *coretest.Core
	handler http.Handler
	rules   *policy.Live
}

func newImageCloud(t *testing.T) *imageCloud {
	t.Helper()
	c := &imageCloud{t: t, core: coretest.New(), rules: policy.NewLive(nil)}
	c.handler = apitest.Handler(t, c.core, nil, apitest.Options{Auth: personas, Policy: c.rules,
		Extra: imageapi.Services(image.New(c.core, image.Options{}))})
	c.core.AddHost("host-1")
	_, err := instances.FlavorCreate.Propose(t.Context(), c.core, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "1", Name: "tiny", VCPUs: 1, MemoryMiB: 64, RootGiB: 1,
			RxTxFactor: 1, Public: true, CreatedAt: 1}})
	require.NoError(t, err)
	c.want(200, "admin", "PUT", api.Prefix+"/os-quota-class-sets/default",
		`{"quota_class_set": {"instances": -1, "cores": -1, "ram": -1}}`)
	return c
}

func (c *imageCloud) services() []*httpapi.Service {
	return append(api.Services(compute.New(c.core, compute.Options{}, compute.Services{})),
		imageapi.Services(image.New(c.core, image.Options{}))...)
}

func (c *imageCloud) policy(text string) {
	c.t.Helper()
	set, err := policy.Parse("policy.yaml", []byte(text), httpapi.PolicyRules(c.services()))
	require.NoError(c.t, err)
	require.Empty(c.t, set.Notes())
	c.rules.Replace(set)
}

// do returns the status and the body of an answer.
func (c *imageCloud) do(token, method, path, body string) (int, string) {
	c.t.Helper()
	r := httptest.NewRequestWithContext(c.t.Context(), method, path, strings.NewReader(body))
	r.Header.Set("X-Auth-Token", token)
	switch {
	case method == http.MethodPatch:
		r.Header.Set("Content-Type", "application/openstack-images-v2.1-json-patch")
	case body != "":
		r.Header.Set("Content-Type", "application/json")
	}
	w := httptest.NewRecorder()
	c.handler.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func (c *imageCloud) want(status int, token, method, path, body string) string {
	c.t.Helper()
	got, text := c.do(token, method, path, body)
	require.Equal(c.t, status, got, "%s %s as %s: %s", method, path, token, text)
	return text
}

// testImages are images of every kind, by id.
func testImages() []images.Image {
	var list []images.Image
	for n, change := range []func(*images.Image){
		func(i *images.Image) { i.Visibility = "private" },
		func(i *images.Image) { i.Visibility, i.Protected = "private", true },
		func(i *images.Image) { i.Visibility, i.Hidden = "public", true },
		func(i *images.Image) { i.Visibility = "shared" },
		func(i *images.Image) { i.Visibility, i.ProjectID = "shared", adminsProject },
		func(i *images.Image) { i.Visibility = "community" },
		func(i *images.Image) { i.Visibility, i.ProjectID = "public", adminsProject },
	} {
		i := images.Image{ID: structs.ImageID(fmt.Sprintf("70a599e0-31e7-49b7-b260-868f441e%04d", n)),
			ProjectID: ownerProject, Status: images.ImageActive, Size: 1,
			Properties: map[string]string{"old": "1"}, CreatedAt: 1}
		change(&i)
		list = append(list, i)
	}
	return list
}

// reset writes an image as it was, and shares it if it is shared.
func (c *imageCloud) reset(i images.Image) {
	c.core.Write(func(tx *state.Txn) {
		images.PutImage(tx, i.Copy())
		if i.Visibility == "shared" {
			status := images.ImageMemberAccepted
			if i.ProjectID == adminsProject {
				status = images.ImageMemberPending
			}
			images.PutImageMember(tx, &images.ImageMember{ImageID: i.ID, ProjectID: sharedProject, Status: status})
		}
	})
}

// changed is the status of a request that changes an image, and whether the image is another one
// afterwards.
func (c *imageCloud) changed(i images.Image, token, method, path, body string) (int, bool) {
	c.t.Helper()
	c.reset(i)
	status, _ := c.do(token, method, path, body)
	now := images.GetImage(c.core.Stale(), i.ID)
	return status, now == nil || fmt.Sprint(now.Properties) != fmt.Sprint(i.Properties)
}

// requireSameAccess compares what Compute's image routes answer with what the Image API answers.
func (c *imageCloud) requireSameAccess(prefix, token string, i images.Image) {
	c.t.Helper()
	own, theirs, name := "/image/v2/images/"+string(i.ID), prefix+"/images/"+string(i.ID),
		fmt.Sprintf("%s: %s, %s image %s", prefix, token, i.Visibility, i.ID)
	c.reset(i)
	show, _ := c.do(token, "GET", own, "")
	for _, path := range []string{theirs, theirs + "/metadata", theirs + "/metadata/old"} {
		got, _ := c.do(token, "GET", path, "")
		require.Equal(c.t, show, got, "%s: GET %s", name, path)
	}
	want, gone := c.changed(i, token, "DELETE", own, "")
	got, went := c.changed(i, token, "DELETE", theirs, "")
	require.Equal(c.t, []any{want, gone}, []any{got, went}, "%s: DELETE", name)

	modify, edited := c.changed(i, token, "PATCH", own, `[{"op": "add", "path": "/new", "value": "1"}]`)
	if show != 200 { // Nova reads an image before it changes it
		modify, edited = show, false
	}
	for _, r := range [][3]string{{"POST", "/metadata", `{"metadata": {"new": "1"}}`},
		{"PUT", "/metadata", `{"metadata": {"new": "1"}}`},
		{"PUT", "/metadata/new", `{"meta": {"new": "1"}}`}, {"DELETE", "/metadata/old", ""}} {
		want := modify
		if r[0] == "DELETE" && want == 200 {
			want = 204
		}
		got, was := c.changed(i, token, r[0], theirs+r[1], r[2])
		require.Equal(c.t, []any{want, edited}, []any{got, was}, "%s: %s %s", name, r[0], r[1])
	}
	c.reset(i)
	c.requireUse(prefix, token, name, show, i)
}

// requireUse boots from an image: whoever sees it may.
func (c *imageCloud) requireUse(prefix, token, name string, show int, i images.Image) {
	c.t.Helper()
	if !personas[token].Has("member") { // Compute refuses to create any instance
		return
	}
	want := 400 // Nova's answer to an image that is not found
	if show == 200 {
		want = 202
	}
	got, text := c.do(token, "POST", prefix+"/servers", `{"server": {"name": "x", "flavorRef": "1", "imageRef": "`+
		string(i.ID)+`"}}`)
	require.Equal(c.t, want, got, "%s: boot: %s", name, text)
}

// requireSameList compares the lists of the two services.
func (c *imageCloud) requireSameList(prefix, token string, images []images.Image) {
	c.t.Helper()
	want, all := c.do(token, "GET", "/image/v2/images", "")
	for _, path := range []string{"/images", "/images/detail"} {
		got, text := c.do(token, "GET", prefix+path, "")
		require.Equal(c.t, want, got, "%s: %s lists %s: %s", prefix, token, path, text)
		for _, i := range images {
			require.Equal(c.t, strings.Contains(all, string(i.ID)), strings.Contains(text, string(i.ID)),
				"%s: %s lists %s image %s", prefix, token, i.Visibility, i.ID)
		}
	}
}

func (c *imageCloud) requireSame() {
	c.t.Helper()
	images := testImages()
	for _, i := range images {
		c.reset(i)
	}
	for token := range personas {
		for _, prefix := range []string{api.Prefix, api.LegacyPrefix} {
			c.requireSameList(prefix, token, images)
			for _, i := range images {
				c.requireSameAccess(prefix, token, i)
			}
		}
	}
}

// Compute's image routes give nobody more, or less, than the Image API does, whatever a policy file
// says.
func TestImageRoutesFollowTheImageAPI(t *testing.T) {
	t.Parallel()
	files := map[string]string{"defaults": ""}
	for _, rule := range []string{"get_image", "get_images", "modify_image", "delete_image", "download_image"} {
		files[rule+" for all"] = rule + ": '@'"
		files[rule+" for administrators"] = rule + ": rule:context_is_admin"
	}
	files["another administrator"] = "context_is_admin: project_id:" + otherProject
	for name, file := range files {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newImageCloud(t)
			c.policy(file)
			c.requireSame()
		})
	}
}

// The comparison alone would hold if both services were wrong.
func TestReaderChangesNoImage(t *testing.T) {
	t.Parallel()
	c := newImageCloud(t)
	i := testImages()[0]
	c.reset(i)
	for _, token := range []string{"reader", "trustee"} {
		for _, prefix := range []string{api.Prefix, api.LegacyPrefix} {
			path := prefix + "/images/" + string(i.ID)
			c.want(200, token, "GET", path, "")
			require.Contains(t, c.want(403, token, "DELETE", path, ""), "You are not allowed to delete the image.")
			require.Contains(t, c.want(403, token, "POST", path+"/metadata", `{"metadata": {"a": "1"}}`),
				"Not authorized for image "+string(i.ID)+".")
			c.want(403, token, "PUT", path+"/metadata", `{"metadata": {}}`)
			c.want(403, token, "DELETE", path+"/metadata/old", "")
		}
	}
	c.want(404, "service", "GET", api.Prefix+"/images/"+string(i.ID), "")
	c.want(404, "service", "DELETE", api.Prefix+"/images/"+string(i.ID), "")
	require.Equal(t, i.Properties, images.GetImage(c.core.Stale(), i.ID).Properties)
}

// What get_image hides cannot be booted, rebuilt from or rescued with; an instance that has it
// already can be saved.
func TestHiddenImageIsNotUsed(t *testing.T) {
	t.Parallel()
	c := newImageCloud(t)
	i := testImages()[0]
	c.reset(i)
	create := `{"server": {"name": "x", "flavorRef": "1", "imageRef": "` + string(i.ID) + `"}}`
	c.want(202, "member", "POST", api.Prefix+"/servers", create)
	c.core.Drive(nil)
	var action string
	for ins := range instances.Instances(c.core.Stale(), ownerProject) {
		action = api.Prefix + "/servers/" + string(ins.ID) + "/action"
	}
	c.policy("get_image: rule:context_is_admin")
	for _, r := range [][2]string{{api.Prefix + "/servers", create},
		{action, `{"rebuild": {"imageRef": "` + string(i.ID) + `"}}`},
		{action, `{"rescue": {"rescue_image_ref": "` + string(i.ID) + `"}}`}} {
		require.Contains(t, c.want(400, "member", "POST", r[0], r[1]), "Can not find requested image")
	}
	c.want(202, "member", "POST", action, `{"createImage": {"name": "saved"}}`)
	c.core.Drive(nil)
	c.want(202, "admin", "POST", api.Prefix+"/servers", create)
}

// A caller who may not create images through the Image API cannot create them from an instance
// either.
func TestSnapshotNeedsAddImage(t *testing.T) {
	t.Parallel()
	c := newImageCloud(t)
	i := testImages()[0]
	c.reset(i)
	c.want(202, "member", "POST", api.Prefix+"/servers",
		`{"server": {"name": "x", "flavorRef": "1", "imageRef": "`+string(i.ID)+`"}}`)
	c.core.Drive(nil)
	var action string
	for ins := range instances.Instances(c.core.Stale(), ownerProject) {
		action = api.Prefix + "/servers/" + string(ins.ID) + "/action"
	}
	c.policy("add_image: rule:context_is_admin")
	for _, body := range []string{`{"createImage": {"name": "a"}}`,
		`{"createBackup": {"name": "a", "backup_type": "daily", "rotation": 1}}`, `{"shelve": null}`} {
		require.Contains(t, c.want(403, "member", "POST", action, body),
			"You are not authorized to complete add_image action.")
	}
	c.want(202, "admin", "POST", action,
		`{"createImage": {"name": "b", "metadata": {"mine": "1", "protected": "true", "os_glance_x": "1"}}}`)
	for i := range images.ImagesOfProject(c.core.Stale(), ownerProject) {
		if i.Name == "b" {
			require.Equal(t, "1", i.Properties["mine"])
			require.NotContains(t, i.Properties, "protected")
			require.NotContains(t, i.Properties, "os_glance_x")
			return
		}
	}
	t.Error("there is no image of the instance")
}

// An image must not give its user the bytes of another project's private image.
func TestKernelOfAnotherProjectIsRefused(t *testing.T) {
	t.Parallel()
	c := newImageCloud(t)
	kernel, public := testImages()[0], testImages()[6]
	public.Properties = map[string]string{"kernel_id": string(kernel.ID)}
	c.reset(kernel)
	c.reset(public)
	boot := fmt.Sprintf(`{"server": {"name": "a", "flavorRef": "1", "imageRef": %q}}`, public.ID)
	require.Contains(t, c.want(400, "otherMember", "POST", api.Prefix+"/servers", boot), "as its kernel or ramdisk")
	c.want(202, "member", "POST", api.Prefix+"/servers", boot)
}
