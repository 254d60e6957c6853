package ec2

import (
	"maps"
	"math/rand/v2"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// walk chooses the parameters of actions at random, mostly among the ids that answers have named.
type walk struct {
	*rand.Rand
	ids map[string][]string // by prefix
}

var anyID = regexp.MustCompile(`>(([a-z-]+)-(?:[0-9a-f]{17}|[0-9a-f]{8}))<`)

// walkPrefixes and walkValues have what suits a parameter, by the end of its name.
var (
	walkPrefixes = map[string]string{"InstanceId": "i", "ImageId": "ami", "VpcId": "vpc", "SubnetId": "subnet",
		"GroupId": "sg", "VolumeId": "vol", "SnapshotId": "snap", "RouteTableId": "rtb", "InterfaceId": "eni",
		"InternetGatewayId": "igw", ".GatewayId": "igw", "NatGatewayId": "nat", "AllocationId": "eipalloc",
		"RuleId": "sgr", "TemplateId": "lt", "OptionsId": "dopt", "AttachmentId": "eni-attach", "KeyPairId": "key"}
	walkValues = map[string][]string{
		"Ipv6CidrBlock": {"2001:db8::/56", "2001:db8:0:1::/64", "::/0"}, "CidrIpv6": {"::/0"},
		".CidrBlock": {"10.0.0.0/16", "10.0.3.0/24", "10.1.0.0/16"}, "CidrIp": {"0.0.0.0/0", "10.0.0.1/8"},
		"DestinationCidrBlock": {"0.0.0.0/0", "8.8.0.0/16"}, "IpAddress": {"10.0.1.9", "10.0.2.4"},
		"Zone": {"nova"}, "InstanceType": {"m1.small", "m1.large"}, "Protocol": {"tcp", "icmp", "-1", "58"},
		"Device": {"/dev/sdf", "sdg"}, "DeviceName": {"/dev/sdf", "/dev/vda"}, "Strategy": {"spread"},
		".Key": {"Name", "domain-name"}, "Version": {"1", "$Latest"}, "ResourceType": {"instance", "volume"},
		"Attribute": {"userData", "groupSet", "attachment", "launchPermission", "blockDeviceMapping"}}
)

func (w walk) one(of ...string) string { return of[w.IntN(len(of))] }

func (w walk) text(name string) string {
	name = strings.TrimRight(name, ".12")
	for _, end := range slices.Sorted(maps.Keys(walkPrefixes)) {
		if ids := w.ids[walkPrefixes[end]]; strings.HasSuffix(name, end) && len(ids) > 0 {
			return w.one(ids[max(0, len(ids)-4):]...)
		}
	}
	for _, end := range slices.Sorted(maps.Keys(walkValues)) {
		if strings.HasSuffix(name, end) {
			return w.one(walkValues[end]...)
		}
	}
	if strings.HasSuffix(name, "Id") {
		return w.one(w.ids[w.one(slices.Sorted(maps.Keys(w.ids))...)]...)
	}
	return w.one("abcd", "efgh", "default", "")
}

// pairs returns parameters for a value of a type. Their names begin with a dot.
func (w walk) pairs(t reflect.Type, name string) (pairs []string) {
	switch t.Kind() {
	case reflect.Pointer:
		return w.pairs(t.Elem(), name)
	case reflect.Slice:
		for _, number := range []string{".1", ".2"}[:1+w.IntN(4)/3] {
			pairs = append(pairs, w.pairs(t.Elem(), name+number)...)
		}
		return pairs
	case reflect.Struct:
		fields := reflect.VisibleFields(t)
		for _, f := range fields {
			field, required := parameterOf(f)
			if _, fixed := f.Tag.Lookup("only"); !f.Anonymous && f.IsExported() && !fixed &&
				(required || name+field == "ImageId" || w.IntN(len(fields)+2) < 2) {
				pairs = append(pairs, w.pairs(f.Type, name+"."+field)...)
			}
		}
		return pairs
	case reflect.Bool:
		return []string{name[1:], w.one("true", "false")}
	case reflect.String:
		return []string{name[1:], w.text(name)}
	}
	return []string{name[1:], w.one("1", "1", "1", "1", "2", "0", "-1")}
}

// someOf returns one of the entities in a table, or an empty one.
func someOf[T any](c networked, w walk, table string) *T {
	all := append(rows[T](c, table), new(T))
	return all[w.IntN(len(all))]
}

// disturb makes a request of the OpenStack APIs, which may be refused.
func (w walk) disturb(c networked) {
	ctx, who, n, nova := c.t.Context(), c.member.Caller, c.o.Network, c.o.Compute
	router, subnet := someOf[networks.Router](c, w, "routers").ID, someOf[networks.Subnet](c, w, "subnets").ID
	port, ins := someOf[networks.Port](c, w, "ports").ID, someOf[instances.Instance](c, w, "instances").ID
	second := func(_ any, err error) error { return err }
	requests := []func() error{
		func() error { return n.Routers.Delete(ctx, who, router, nil) },
		func() error { return n.Subnets.Delete(ctx, who, subnet, nil) },
		func() error { return n.Ports.Delete(ctx, who, port, nil) },
		func() error { return n.Networks.Delete(ctx, who, someOf[networks.Network](c, w, "networks").ID, nil) },
		func() error {
			return n.FloatingIPs.Delete(ctx, who, someOf[networks.FloatingIP](c, w, "floating_ips").ID, nil)
		},
		func() error {
			return n.SecurityGroups.Delete(ctx, who, someOf[networks.SecurityGroup](c, w, "security_groups").ID, nil)
		},
		func() error { return second(n.RemoveInterface(ctx, who, router, subnet, "")) },
		func() error { return second(n.AddInterface(ctx, who, router, subnet, "")) },
		func() error { return second(n.AddInterface(ctx, who, router, "", port)) },
		func() error {
			return second(n.Routers.Update(ctx, who, router, network.Change[networks.RouterSpec]{
				Apply: func(s *networks.RouterSpec) {
					s.Router.ExternalID = structs.NetworkID(w.one("", string(c.external)))
				}}))
		},
		func() error { return nova.Delete(ctx, who, ins) },
		func() error { return nova.Shelve(ctx, who, ins) },
		func() error { return c.o.Image.Delete(ctx, who, someOf[images.Image](c, w, "images").ID) },
		func() error {
			return c.o.Volume.Delete(ctx, who, someOf[volumes.Volume](c, w, "volumes").ID,
				volume.DeleteOptions{Cascade: true})
		},
	}
	_ = requests[w.IntN(len(requests))]()
	c.work()
}

// TestRandomActions checks that no action gets a 5xx, and that a refused action changes no state.
func TestRandomActions(t *testing.T) {
	testtool.Slow(t)
	c := newNetworked(t)
	w, names := walk{rand.New(rand.NewPCG(1, 1)), map[string][]string{}}, slices.Sorted(maps.Keys(actions))
	learn := func(r reply) {
		for _, m := range anyID.FindAllStringSubmatch(r.body, -1) {
			w.ids[m[2]] = append(slices.DeleteFunc(w.ids[m[2]], func(id string) bool { return id == m[1] }), m[1])
		}
	}
	c.running("SubnetId", c.newStack().public)
	for _, name := range []string{"DescribeImages", "DescribeInstances", "DescribeRouteTables"} {
		learn(c.do(name))
	}
	for n := range 2000 {
		if n%10 == 9 {
			w.disturb(c)
		}
		name, before := w.one(names...), c.Core.Stale().Index()
		pairs := w.pairs(actions[name].input, "")
		if name == "CreateKeyPair" || name == "GetConsoleOutput" || slices.Contains(pairs, "InstanceType.Value") {
			continue // slow, or waits for a host
		}
		r := c.send(c.signed(c.member, "ec2", name, pairs...))
		require.Less(t, r.status, http.StatusInternalServerError, "%s %q: %s", name, pairs, r.body)
		if learn(r); r.status != http.StatusOK {
			require.Equal(t, before, c.Core.Stale().Index(), "%s %q: %s", name, pairs, r.body)
		} else if n%3 == 0 || strings.Contains(name, "tach") { // the next change of devices would wait
			c.work()
		}
	}
}
