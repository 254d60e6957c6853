package cloud_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/floatingips"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/command/agent"
)

// connect logs in to another project than that of the examples, with a context that has ended afterwards.
func connect(t *testing.T) *cloud.Connection {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c, err := cloud.Connect(ctx, cloud.Options{Cloud: agent.AdminCloud})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestLifeOfAnInstance(t *testing.T) {
	t.Parallel()
	c, ctx := connect(t), t.Context()
	i, err := c.RunInstance(ctx, cloud.InstanceSpec{Name: "life", Flavor: "1", Image: "kilonova-guest",
		Networks: []string{"private"}, UserData: []byte("abcd"), Tags: []string{"a"}})
	require.NoError(t, err)
	require.Equal(t, []string{"a"}, i.Tags)
	compute, network := must(c.Compute(ctx)), must(c.Network(ctx))
	require.Equal(t, "YWJjZA==", *must(servers.Get(ctx, compute, i.ID).Extract()).Userdata)

	watching := c.API.Watching(&api.Watch{})
	require.Empty(t, must(watching.Instance(ctx, i.ID)).FloatingIPs)
	port := must(ports.ExtractPorts(must(ports.List(network, ports.ListOpts{DeviceID: i.ID}).AllPages(ctx))))[0]
	require.Equal(t, i.ProjectID, must(networks.Get(ctx, network, port.NetworkID).Extract()).ProjectID)
	pages := must(networks.List(network, networks.ListOpts{Name: "public"}).AllPages(ctx))
	floating := must(floatingips.Create(ctx, network, floatingips.CreateOpts{PortID: port.ID,
		FloatingNetworkID: must(networks.ExtractNetworks(pages))[0].ID}).Extract())
	soon, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	require.Equal(t, append(i.Addresses, floating.FloatingIP), must(watching.Instance(soon, i.ID)).Addresses)
	_, err = watching.Leader(ctx)
	require.ErrorContains(t, err, "cannot wait")

	require.NoError(t, servers.Delete(ctx, compute, i.ID).ExtractErr())
	require.Equal(t, "deleted", must(c.API.WaitInstance(ctx, i.ID)).VMState)
}

func TestRunInstanceSaysWhatIsWrong(t *testing.T) {
	t.Parallel()
	c, ctx := connect(t), t.Context()
	require.NoError(t, errors.Join(addImage(ctx, "twin"), addImage(ctx, "twin")))
	for want, spec := range map[string]cloud.InstanceSpec{
		"want Name, Flavor and Image": {Flavor: "m1.tiny"},
		"no flavor that":              {Flavor: "m1.none", Image: "kilonova-guest"},
		`2 images are named "twin"`:   {Flavor: "m1.tiny", Image: "twin"},
		"no network that":             {Flavor: "m1.tiny", Image: "kilonova-guest", Networks: []string{"lost"}},
		"Invalid key_name":            {Flavor: "m1.tiny", Image: "kilonova-guest", KeyName: "lost"},
	} {
		spec.Name = "wrong"
		i, err := c.RunInstance(ctx, spec)
		require.ErrorContains(t, err, want)
		require.Empty(t, i.ID)
	}
	must(flavors.Create(ctx, must(c.Compute(ctx)), flavors.CreateOpts{Name: "huge", VCPUs: 1, RAM: 64,
		Disk: new(1 << 30)}).Extract())
	i, err := c.RunInstance(ctx, cloud.InstanceSpec{Name: "huge", Flavor: "huge", Image: "kilonova-guest"})
	require.ErrorContains(t, err, "No valid host")
	require.Equal(t, "error", must(c.API.Instance(ctx, i.ID)).VMState)
}

func TestConnectionLogsInAgain(t *testing.T) {
	t.Parallel()
	found, ctx := connect(t), t.Context()
	own := must(cloud.NewLogin(gophercloud.AuthOptions{Username: "admin", Password: "kilonova", DomainName: "Default",
		TenantName: "admin"}, cloud.Options{Address: found.API.Address()}))
	for _, c := range []*cloud.Connection{found, must(own.Connect(ctx))} {
		first := c.Provider.Token()
		require.NoError(t, tokens.Revoke(ctx, must(c.Identity(ctx)), first).Err)
		require.NotEmpty(t, must(c.API.Hosts(ctx)))
		require.NotEqual(t, first, c.Provider.Token())
		c.Close()
	}
}

// interrupter ends a context just before the request for an instance is sent.
type interrupter struct {
	http.RoundTripper
	cancel func()
}

func (i interrupter) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "/servers") {
		i.cancel()
	}
	return i.RoundTripper.RoundTrip(r)
}

func TestInterruptedRunNamesItsInstance(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := must(cloud.Connect(ctx, cloud.Options{Cloud: agent.AdminCloud,
		WrapTransport: func(next http.RoundTripper) http.RoundTripper { return interrupter{next, cancel} }}))
	i, err := c.RunInstance(ctx, cloud.InstanceSpec{Name: "left", Flavor: "m1.tiny", Image: "kilonova-guest"})
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, "left", must(c.API.WaitInstance(t.Context(), i.ID)).Name)
}

func TestRefusedLoginHasNoSecret(t *testing.T) {
	t.Parallel()
	l := must(cloud.FindLogin(t.Context(), cloud.Options{}))
	l.Auth.Password = "s3cret"
	l.Auth.IdentityEndpoint = strings.Replace(l.Auth.IdentityEndpoint, "//", "//proxy:s3cret@", 1)
	_, err := l.Connect(t.Context())
	require.True(t, cloud.IsStatus(err, http.StatusUnauthorized), err)
	require.NotContains(t, err.Error(), "s3cret")
}

func TestObjects(t *testing.T) {
	t.Parallel()
	c, ctx := connect(t).API, t.Context()
	const key = "a/../b ?&%2F"
	require.NoError(t, c.CreateBucket(ctx, "files"))
	put := func(text string) error {
		data := strings.NewReader(text)
		return c.PutObject(ctx, "files", key, data, data.Size(), api.ObjectOptions{OnlyNew: true})
	}
	require.NoError(t, put("first"))
	require.True(t, api.IsStatus(put(""), http.StatusPreconditionFailed))
	require.Equal(t, key, must(c.Objects(ctx, "files", api.ObjectFilter{Prefix: "a/../"})).Objects[0].Key)
	data := must(c.OpenObject(ctx, "files", key, ""))
	defer data.Close()
	require.Equal(t, "first", string(must(io.ReadAll(data))))
	require.NoError(t, c.DeleteObject(ctx, "files", key, ""))
	require.NoError(t, c.DeleteBucket(ctx, "files"))
}
