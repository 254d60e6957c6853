package ec2

import (
	"context"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/owners"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity/api/awstest"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// cloud is the API on a core with two hosts. Core.Drive does their work.
type cloud struct {
	*awstest.Cloud
	t             *testing.T
	o             Options
	admin, member awstest.User // of different projects
}

// fitting is a core that holds commands to the cluster's log format, as a leader does.
type fitting struct{ *coretest.Core }

func (c fitting) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	body, err := fsm.Fit(settings.GetClusterSettings(c.Stale()).Format, typ, body)
	if err != nil {
		return 0, nil, err
	}
	return c.Core.Propose(ctx, typ, body)
}

func newCloud(t *testing.T, options ...func(*httpapi.Options)) *cloud {
	t.Parallel()
	c := &cloud{Cloud: awstest.New(t), t: t}
	blobs, err := blob.Open(t.TempDir(), nil)
	require.NoError(t, err)
	c.Core.BlobStore = blob.Single{Store: blobs, ServerID: "server-1"}
	for i, name := range []string{"host-a", "host-b"} {
		h := c.Core.AddHost(name)
		_, err := networks.AgentRegister.Propose(t.Context(), c.Core, &networks.AgentRegisterRequest{
			Agent: networks.Agent{HostID: h.ID, Host: h.Name,
				Tunnel: netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})}})
		require.NoError(t, err)
		require.NoError(t, c.stores().AddStore(h.ID))
	}
	store, err := objectstore.New(objectstore.Config{ID: "server-1", Dir: t.TempDir()}, c.Core)
	require.NoError(t, err)
	images, nets := image.New(c.Core, image.Options{}), network.New(c.Core, network.Options{})
	storage := volume.New(c.Core, volume.Options{Images: compute.ClusterImages(images)})
	c.o = Options{Enabled: true, Region: "us-east-1", Verifier: c.Verifier, Core: fitting{c.Core}, Image: images,
		Network: nets, Volume: storage, Objects: s3.New(c.Core, store, s3.Options{
			Limits: objects.Limits{ClusterObjects: -1, Buckets: -1, Objects: -1, Bytes: -1}}),
		Compute: compute.New(c.Core, compute.Options{Images: compute.ClusterImages(images), Tokens: c.Auth},
			compute.ClusterNetworks(c.Core, nets, compute.ClusterVolumes(c.Core, storage, compute.Services{})))}
	var o httpapi.Options
	for _, set := range options {
		set(&o)
	}
	c.Start(o, Services(c.o)...)
	c.admin, c.member = c.User("admin", ""), c.User("member", "")
	return c
}

// purgeProject deletes the member's project, and then what a deletion keeps.
func (c *cloud) purgeProject() {
	c.Want(http.StatusNoContent, http.MethodDelete, "/projects/"+string(c.member.Project), c.AdminToken(), "")
	_, err := owners.Purge.Propose(c.t.Context(), c.Core, &owners.PurgeRequest{ProjectID: c.member.Project})
	require.NoError(c.t, err)
}

func (c *cloud) stores() volumestest.Hosts {
	return volumestest.Hosts{Proposer: c.Core, State: c.Core.Stale}
}

// signed returns a POST of an action with pairs of names and values, as AWS's SDK signs it.
func (c *cloud) signed(u awstest.User, service, action string, pairs ...string) *http.Request {
	form := url.Values{"Action": {action}, "Version": {"2016-11-15"}}
	for i := 0; i < len(pairs); i += 2 {
		form.Add(pairs[i], pairs[i+1])
	}
	return c.signedBody(u, service, form.Encode(),
		http.Header{"Content-Type": {"application/x-www-form-urlencoded; charset=utf-8"}})
}

func (c *cloud) signedBody(u awstest.User, service, body string, header http.Header) *http.Request {
	r, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, c.Endpoint, strings.NewReader(body))
	require.NoError(c.t, err)
	r.Header = header
	require.NoError(c.t, v4.NewSigner().SignHTTP(c.t.Context(), sdk.Credentials{AccessKeyID: u.Access,
		SecretAccessKey: u.Secret}, r, awssign.Hash([]byte(body)), service, "any-region-1", c.Now()))
	return r
}

// reply is an answer in XML.
type reply struct {
	status int
	body   string
}

// all returns the texts of the elements with a name.
func (r reply) all(element string) (texts []string) {
	for _, m := range regexp.MustCompile("<"+element+">([^<]*)</").FindAllStringSubmatch(r.body, -1) {
		texts = append(texts, m[1])
	}
	return texts
}

func (r reply) first(element string) string { return append(r.all(element), "")[0] }

func (c *cloud) send(r *http.Request) reply {
	response, err := http.DefaultClient.Do(r)
	require.NoError(c.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(c.t, err)
	return reply{response.StatusCode, string(body)}
}

// ok requires that an action succeeds.
func (c *cloud) ok(u awstest.User, action string, pairs ...string) reply {
	c.t.Helper()
	r := c.send(c.signed(u, "ec2", action, pairs...))
	require.Equal(c.t, http.StatusOK, r.status, r.body)
	return r
}

// refused requires that an action fails with a code, and changes nothing.
func (c *cloud) refused(code string, u awstest.User, action string, pairs ...string) reply {
	c.t.Helper()
	before := c.Core.Stale().Index()
	r := c.send(c.signed(u, "ec2", action, pairs...))
	require.Equal(c.t, code, r.first("Code"), r.body)
	require.Equal(c.t, before, c.Core.Stale().Index(), "a refused %s has written", action)
	return r
}
