//go:build e2e

package e2e

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/gophercloud/gophercloud/v2/openstack/loadbalancer/v2/apiversions"
	"github.com/gophercloud/gophercloud/v2/openstack/loadbalancer/v2/listeners"
	"github.com/gophercloud/gophercloud/v2/openstack/loadbalancer/v2/loadbalancers"
	"github.com/gophercloud/gophercloud/v2/openstack/loadbalancer/v2/monitors"
	"github.com/gophercloud/gophercloud/v2/openstack/loadbalancer/v2/pools"
	"github.com/gophercloud/gophercloud/v2/openstack/loadbalancer/v2/providers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/floatingips"
	"github.com/gophercloud/gophercloud/v2/pagination"
	"github.com/stretchr/testify/require"
)

// balancerCloud is a cloud of the fake driver with the networks private and public, and the instances www1 and www2.
func balancerCloud(t *testing.T) (*agent, *stock) {
	a := newDev(t, "-driver", "fake", "-hosts", "2")
	s := newStock(t, a, "kilonova-admin")
	s.quick = true
	s.kilonova("image", "create", "-disk-format", "raw", "disk", "testdata/systemctl")
	for _, name := range []string{"www1", "www2"} {
		s.kilonova("instance", "run", "-flavor", "m1.tiny", "-image", "disk", "-network", "private", name)
	}
	return a, s
}

// networkRows returns the ids of all ports and floating IPs.
func (s *stock) networkRows() string {
	return s.run("port", "list", "-f", "value", "-c", "ID") + s.run("floating", "ip", "list", "-f", "value", "-c", "ID")
}

func TestBalancerCommands(t *testing.T) {
	t.Parallel()
	_, s := balancerCloud(t)
	before := s.networkRows()
	run := func(line string) string { return s.kilonova(strings.Fields("load-balancer " + line)...) }
	out := run("create -network private -port 80:8080 -port 443 -check /health -floating-ip shop www1")
	require.Regexp(t, `(?s)Floating IP\W+172\.24\.4\..*ONLINE.*80 +TCP +www1 +[\d.]+:8080 +ONLINE.*:443`, out)
	require.Regexp(t, `(?s)www2 +[\d.]+:8080.*www2 +[\d.]+:443`, run("add shop www2 www1"))
	require.Contains(t, run("remove shop www1 www2"), "it has no members")
	require.Regexp(t, `www2 +[\d.]+:8080`, run("add shop www2"))
	require.Regexp(t, `shop +[\d.]+ +172\.24\.4\.\d+ +ONLINE +ACTIVE`, run("list"))

	host := func() string { return run("status -t {{.host}} shop") }
	first := strings.TrimSpace(host())
	s.kilonova("host", "drain", first)
	require.NotContains(t, host(), first)
	run("delete shop")
	require.Equal(t, before, s.networkRows())

	// Debian's octaviaclient
	private := strings.TrimSpace(s.run("network", "list", "-f", "value", "-c", "ID", "--project", "admin",
		"--internal"))
	for _, line := range []string{"create --wait --name lb --vip-network-id " + private,
		"listener create --wait --name l --protocol HTTP --protocol-port 80 --insert-headers X-Forwarded-For=true lb",
		"pool create --wait --name p --listener l --protocol HTTP --lb-algorithm ROUND_ROBIN",
		"member create --wait --name m --address 10.0.9.200 --protocol-port 8080 p",
		"healthmonitor create --wait --name h --type HTTP --delay 5 --timeout 3 --max-retries 2 --url-path /a p",
		"set --wait --description shop --tag a lb", "listener set --wait --allowed-cidr 192.0.2.0/24 l",
		"listener unset --wait --allowed-cidrs --insert-headers l", "member set --wait --weight 7 p m",
		"pool set --wait --session-persistence type=SOURCE_IP p", "healthmonitor set --wait --expected-codes 200-204 h",
		"show lb", "listener list", "pool show p", "healthmonitor list", "status show lb", "stats show lb",
		"provider list", "quota set --loadbalancer 1 admin", "quota show admin"} {
		s.run(strings.Fields("loadbalancer " + line)...)
	}
	require.Contains(t, s.run("loadbalancer", "member", "show", "-f", "value", "-c", "weight", "p", "m"), "7")
	for line, want := range map[string]string{
		"create --vip-network-id " + private: "Quota exceeded",
		"delete lb":                          "with children",
		"listener create --protocol UDP --protocol-port 53 lb":         "HTTP 400",
		"member create --address 169.254.169.254 --protocol-port 80 p": "no address of an instance",
	} {
		out, err := s.try(strings.Fields("loadbalancer " + line)...)
		require.Error(t, err, line)
		require.Contains(t, out+err.Error(), want)
	}
	s.run("loadbalancer", "delete", "--wait", "--cascade", "lb")
	require.Equal(t, before, s.networkRows())
}

func TestTerraformBalancer(t *testing.T) {
	t.Parallel()
	a := newDev(t, "-driver", "fake", "-hosts", "2")
	s := newStock(t, a, "kilonova-admin")
	s.quick = true
	before := s.networkRows()
	run := terraform(t, a, "terraform-balancer")
	for _, changed := range []string{"-var=changed=false", "-var=changed=true"} {
		require.Contains(t, run("apply", "-auto-approve", "-no-color", changed), "Apply complete!")
		require.Contains(t, run("plan", "-detailed-exitcode", "-no-color", changed), "No changes")
	}
	require.Contains(t, s.kilonova("load-balancer", "status", "store"), "10.5.0.201:8080")
	require.Contains(t, run("destroy", "-auto-approve", "-no-color"), "Destroy complete!")
	require.Equal(t, before, s.networkRows())
}

// octavia makes the calls of controllers with gophercloud.
type octavia struct {
	t               *testing.T
	lb, net         *gophercloud.ServiceClient
	subnet, outside string
	nodes           []string
}

func newOctavia(t *testing.T) (*octavia, *stock) {
	a, s := balancerCloud(t)
	provider := login(t, a.url(), "admin", "kilonova", "admin").provider
	o := &octavia{t: t, lb: must(openstack.NewLoadBalancerV2(provider, gophercloud.EndpointOpts{})),
		net: must(openstack.NewNetworkV2(provider, gophercloud.EndpointOpts{}))}
	o.subnet = strings.TrimSpace(s.run("subnet", "list", "-f", "value", "-c", "ID", "--project", "admin", "--name",
		"private-subnet"))
	o.outside = strings.TrimSpace(s.run("network", "show", "-f", "value", "-c", "id", "public"))
	var instances []struct{ Networks map[string][]string }
	require.NoError(t, json.Unmarshal([]byte(s.run("server", "list", "-f", "json")), &instances))
	for _, i := range instances {
		o.nodes = append(o.nodes, i.Networks["private"][0])
	}
	return o, s
}

// must panics for an error, which fails the test with its line.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func listed[T any](o *octavia, pager pagination.Pager, extract func(pagination.Page) ([]T, error)) []T {
	return must(extract(must(pager.AllPages(o.t.Context()))))
}

func (o *octavia) awaitActive(id string) {
	require.Eventually(o.t, func() bool {
		lb := must(loadbalancers.Get(o.t.Context(), o.lb, id).Extract())
		require.NotEqual(o.t, "ERROR", lb.ProvisioningStatus)
		return lb.ProvisioningStatus == "ACTIVE"
	}, time.Minute, 20*time.Millisecond)
}

func (o *octavia) expose(lb *loadbalancers.LoadBalancer) (floatingID string) {
	require.Empty(o.t, listed(o, floatingips.List(o.net, floatingips.ListOpts{PortID: lb.VipPortID}),
		floatingips.ExtractFloatingIPs))
	return must(floatingips.Create(o.t.Context(), o.net,
		floatingips.CreateOpts{FloatingNetworkID: o.outside, PortID: lb.VipPortID}).Extract()).ID
}

func (o *octavia) remove(id, floatingID string) {
	ctx := o.t.Context()
	require.NoError(o.t, floatingips.Delete(ctx, o.net, floatingID).ExtractErr())
	require.NoError(o.t, loadbalancers.Delete(ctx, o.lb, id, loadbalancers.DeleteOpts{Cascade: true}).ExtractErr())
	require.True(o.t, gophercloud.ResponseCodeIs(loadbalancers.Get(ctx, o.lb, id).Err, http.StatusNotFound))
}

// asKubernetes makes the calls for a service of the type LoadBalancer: it is created, gets another node and port, and
// is deleted.
func (o *octavia) asKubernetes() {
	t, ctx := o.t, o.t.Context()
	const name = "kube_service_cluster_default_shop"
	versions := listed(o, apiversions.List(o.lb), apiversions.ExtractAPIVersions)
	require.Equal(t, "v2.22", versions[len(versions)-1].ID)
	byName := loadbalancers.List(o.lb, loadbalancers.ListOpts{Name: name})
	require.Empty(t, listed(o, byName, loadbalancers.ExtractLoadBalancers))
	check := monitors.CreateOpts{Name: "monitor_0_" + name, Type: "HTTP", URLPath: "/healthz", HTTPMethod: "GET",
		ExpectedCodes: "200", Delay: 5, Timeout: 3, MaxRetries: 1, MaxRetriesDown: 3}
	lb := must(loadbalancers.Create(ctx, o.lb, loadbalancers.CreateOpts{Name: name, Provider: "amphora",
		Tags: []string{name}, VipSubnetID: o.subnet, Listeners: []listeners.CreateOpts{{Name: "listener_0_" + name,
			Protocol: "TCP", ProtocolPort: 80, ConnLimit: new(-1), Tags: []string{name}, TimeoutClientData: new(50000),
			TimeoutTCPInspect: new(0), AllowedCIDRs: []string{"0.0.0.0/0"},
			DefaultPool: &pools.CreateOpts{Name: "pool_0_" + name, Protocol: "PROXY", LBMethod: "ROUND_ROBIN",
				Persistence: &pools.SessionPersistence{Type: "SOURCE_IP"}, Monitor: &check,
				Members: []pools.CreateMemberOpts{{Address: o.nodes[0], ProtocolPort: 30080, SubnetID: o.subnet,
					MonitorPort: new(30256)}}}}}}).Extract())
	o.awaitActive(lb.ID)
	floating := o.expose(lb)

	own := listed(o, listeners.List(o.lb, listeners.ListOpts{LoadbalancerID: lb.ID}), listeners.ExtractListeners)
	require.Equal(t, []string{name}, own[0].Tags)
	pool := listed(o, pools.List(o.lb, pools.ListOpts{LoadbalancerID: lb.ID}), pools.ExtractPools)[0]
	require.Equal(t, own[0].ID, pool.Listeners[0].ID)
	require.Equal(t, "/healthz", must(monitors.Get(ctx, o.lb, pool.MonitorID).Extract()).URLPath)
	members := func() []pools.Member {
		return listed(o, pools.ListMembers(o.lb, pool.ID, pools.ListMembersOpts{}), pools.ExtractMembers)
	}
	first := members()[0]
	var batch []pools.BatchUpdateMemberOpts
	for _, address := range o.nodes {
		batch = append(batch, pools.BatchUpdateMemberOpts{Address: address, ProtocolPort: 30080, SubnetID: &o.subnet})
	}
	require.NoError(t, pools.BatchUpdateMembers(ctx, o.lb, pool.ID, batch).ExtractErr())
	o.awaitActive(lb.ID)
	require.Len(t, members(), 2)
	require.Equal(t, first.ID, members()[0].ID)
	must(listeners.Update(ctx, o.lb, own[0].ID,
		listeners.UpdateOpts{AllowedCIDRs: &[]string{}, ConnLimit: new(100)}).Extract())
	must(monitors.Update(ctx, o.lb, pool.MonitorID, monitors.UpdateOpts{Delay: 9}).Extract())
	tree := must(loadbalancers.GetStatuses(ctx, o.lb, lb.ID).Extract()).Loadbalancer
	require.Equal(t, 9, tree.Listeners[0].Pools[0].Monitor.Delay)
	require.NoError(t, pools.Delete(ctx, o.lb, pool.ID).ExtractErr())
	require.NoError(t, listeners.Delete(ctx, o.lb, own[0].ID).ExtractErr())
	o.remove(lb.ID, floating)
}

// asClusterAPI makes the calls for the address of a control plane. It looks for each part by its name first.
func (o *octavia) asClusterAPI() {
	t, ctx := o.t, o.t.Context()
	require.Len(t, listed(o, providers.List(o.lb, nil), providers.ExtractProviders), 2)
	lb := must(loadbalancers.Create(ctx, o.lb,
		loadbalancers.CreateOpts{Name: "kubeapi", VipSubnetID: o.subnet}).Extract())
	o.awaitActive(lb.ID)
	floating := o.expose(lb)
	for _, port := range []int{6443, 443} {
		name := map[int]string{6443: "kubeapi-443", 443: "kubeapi-44"}[port] // a filter must be exact
		require.Empty(t, listed(o, listeners.List(o.lb, listeners.ListOpts{Name: name}), listeners.ExtractListeners))
		l := must(listeners.Create(ctx, o.lb,
			listeners.CreateOpts{Name: name, Protocol: "TCP", ProtocolPort: port, LoadbalancerID: lb.ID}).Extract())
		o.awaitActive(lb.ID)
		require.Empty(t, listed(o, pools.List(o.lb, pools.ListOpts{Name: name}), pools.ExtractPools))
		p := must(pools.Create(ctx, o.lb,
			pools.CreateOpts{Name: name, Protocol: "TCP", LBMethod: "ROUND_ROBIN", ListenerID: l.ID}).Extract())
		require.Empty(t, listed(o, monitors.List(o.lb, monitors.ListOpts{Name: name}), monitors.ExtractMonitors))
		must(monitors.Create(ctx, o.lb,
			monitors.CreateOpts{Name: name, PoolID: p.ID, Type: "TCP", Delay: 10, Timeout: 5,
				MaxRetries: 5, MaxRetriesDown: 3}).Extract())
		m := must(pools.CreateMember(ctx, o.lb, p.ID,
			pools.CreateMemberOpts{Name: name, Address: o.nodes[0], ProtocolPort: port}).Extract())
		o.awaitActive(lb.ID)
		found := listed(o, pools.ListMembers(o.lb, p.ID, pools.ListMembersOpts{Name: name}), pools.ExtractMembers)
		require.Equal(t, m.ID, found[0].ID)
		require.NoError(t, pools.DeleteMember(ctx, o.lb, p.ID, m.ID).ExtractErr())
	}
	o.remove(lb.ID, floating)
}

func TestBalancerForKubernetesAndClusterAPI(t *testing.T) {
	t.Parallel()
	o, s := newOctavia(t)
	before := s.networkRows()
	o.asKubernetes()
	o.asClusterAPI()
	require.Equal(t, before, s.networkRows())
}
