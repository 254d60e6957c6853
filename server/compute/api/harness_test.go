package api_test

import (
	"bytes"
	"crypto"
	"crypto/sha512"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/image/signature"
	"github.com/kilonova-cloud/kilonova/server/image/signature/signaturetest"
)

// Short names for what most tests use.
const (
	adminProject = apitest.AdminProject
	aliceProject = apitest.AliceProject
	bobProject   = apitest.BobProject
	adminUser    = apitest.AdminUser
	aliceUser    = apitest.AliceUser
	bobUser      = apitest.BobUser
)

// cloud adds the resources and checks of this package's tests to apitest.Cloud.
type cloud struct{ *apitest.Cloud }

func newCloud(tb testing.TB) *cloud {
	tb.Helper()
	return newCloudWith(tb, apitest.Options{})
}

func newCloudWith(tb testing.TB, o apitest.Options) *cloud {
	tb.Helper()
	return &cloud{apitest.New(tb, nil, o)}
}

func newHandler(tb testing.TB, core *coretest.Core, o compute.Options) http.Handler {
	tb.Helper()
	return apitest.Handler(tb, core, nil, apitest.Options{Options: o})
}

// answer is an HTTP answer with its body read.
type answer struct {
	*http.Response
	body []byte
}

func (a answer) json(tb testing.TB) map[string]any {
	tb.Helper()
	var v map[string]any
	if err := json.Unmarshal(a.body, &v); err != nil {
		tb.Fatalf("answer %d is no JSON object: %v: %.300s", a.StatusCode, err, a.body)
	}
	return v
}

// call is Do with the response and its body as one value.
func (c *cloud) call(token, version, method, path string, body any) answer {
	c.TB.Helper()
	resp, text := c.Do(token, version, method, path, body)
	return answer{resp, text}
}

// want is call that demands a status.
func (c *cloud) want(status int, token, version, method, path string, body any) answer {
	c.TB.Helper()
	a := c.call(token, version, method, path, body)
	if a.StatusCode != status {
		c.TB.Fatalf("%s %s at %s as %s: %d, want %d: %s", method, path, version, token, a.StatusCode, status, a.body)
	}
	return a
}

var someTime = structs.TimeOf(time.Date(2026, 3, 1, 12, 0, 0, 123456000, time.UTC))

func (c *cloud) addFlavor(f instances.Flavor) instances.Flavor {
	c.TB.Helper()
	if f.RxTxFactor == 0 {
		f.RxTxFactor = 1
	}
	f.CreatedAt = someTime
	apitest.Propose(c.TB, c.Core, instances.FlavorCreate, &instances.FlavorCreateRequest{Flavor: f})
	return f
}

func (c *cloud) small() instances.Flavor {
	return c.addFlavor(instances.Flavor{ID: "1", Name: "m1.small", VCPUs: 1, MemoryMiB: 512, RootGiB: 1, Public: true,
		ExtraSpecs: map[string]string{"hw:cpu_policy": "shared"}})
}

func (c *cloud) addImage(i images.Image) images.Image {
	c.TB.Helper()
	if i.ID == "" {
		i.ID = structs.ImageID(nomadlike.NewUUID())
	}
	if i.Status == "" {
		i.Status = images.ImageActive
	}
	if i.Visibility == "" {
		i.Visibility = "public"
	}
	i.ProjectID, i.CreatedAt = adminProject, someTime
	apitest.Propose(c.TB, c.Core, images.ImageUpsert, &images.ImageUpsertRequest{Image: i, Create: true})
	return i
}

// sign gives an image a good signature, whose certificate the projects of alice and admin have under each of the ids.
func (c *cloud) sign(id structs.ImageID, ids ...string) {
	signer, img := signaturetest.New(c.TB, "signer", signaturetest.Options{}), *images.GetImage(c.Core.Stale(), id)
	for _, id := range ids {
		for _, project := range []structs.ProjectID{aliceProject, adminProject} {
			_, err := signature.Store(c.TB.Context(), c.Core, project, id, "", signer.PEM())
			require.NoError(c.TB, err)
		}
	}
	properties := signer.Sign(c.TB, ids[0], crypto.SHA512, "")
	maps.Copy(properties, img.Properties)
	img.Properties, img.SHA512 = properties, fmt.Sprintf("%x", sha512.Sum512(nil))
	apitest.Propose(c.TB, c.Core, images.ImageUpsert, &images.ImageUpsertRequest{Image: img})
}

const certificate = "0b5d2c72-12cc-4ba6-a8d7-3ff5cc1d8cb8"

func (c *cloud) cirros() images.Image {
	return c.addImage(images.Image{Name: "cirros", Size: 1 << 20, Properties: map[string]string{
		"architecture": "x86_64", "my_own": "x"}})
}

// boot makes an instance through the API and brings it to its end; it returns the id.
func (c *cloud) boot(token string, extra map[string]any) string {
	c.TB.Helper()
	server := map[string]any{"name": "vm", "flavorRef": "1", "networks": "none"}
	for k, v := range extra {
		server[k] = v
	}
	a := c.want(202, token, "2.104", "POST", "/servers", map[string]any{"server": server})
	c.Core.Drive(nil)
	return a.json(c.TB)["server"].(map[string]any)["id"].(string)
}

// state is the whole state as a snapshot has it, less the head and the checksum: the log's index
// moves with commands that are refused, too.
func (c *cloud) state() []byte {
	c.TB.Helper()
	var b bytes.Buffer
	if err := c.Core.Stale().Persist(&b); err != nil {
		c.TB.Fatal(err)
	}
	i := bytes.Index(b.Bytes(), []byte("claims")) // the name of the first table
	if i < 0 {
		c.TB.Fatal("a snapshot has no table of claims")
	}
	return b.Bytes()[i : b.Len()-9]
}
