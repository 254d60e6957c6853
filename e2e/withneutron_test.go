//go:build e2e

package e2e

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// TestWithNeutron uses Debian's Neutron in place of Kilonova's Network service. Neutron knows an
// agent on two of three hosts, so that no port can be bound on the second.
func TestWithNeutron(t *testing.T) {
	// Not parallel: beside the tests with real guests, Keystone misses the timeout of the agent.
	keystone, _ := startKeystone(t)
	s := newOperator(t, keystone)
	neutron, _ := startExternal(t, "neutron", keystone, "kilonova", servicePassword, "service", "client-1",
		"client-3")
	f := &fleet{t: t, net: nextNet()}
	join := fmt.Sprintf("retry_join = [\"%s.1\", \"%s.2\", \"%s.3\"]\n retry_interval = \"200ms\"\n", f.net, f.net,
		f.net)
	for i := 1; i <= 3; i++ {
		f.servers = append(f.servers, f.config(fmt.Sprintf("server-%d", i), fmt.Sprintf("%s.%d", f.net, i),
			fmt.Sprintf(`
server {
  enabled = true
  bootstrap_expect = 3
  %s
  identity {
    mode          = "keystone"
    auth_url      = %q
    username      = "kilonova"
    password_file = %q
    project       = "service"
  }
  network {
    mode     = "neutron"
    endpoint = %q

    metadata_secret_file = %[3]q
  }
}
`, join, strings.TrimSuffix(keystone, "/v3"), s.secret, neutron)))
	}
	for i := 1; i <= 3; i++ {
		f.clients = append(f.clients, f.config(fmt.Sprintf("client-%d", i), fmt.Sprintf("%s.%d", f.net, 10+i),
			"client {\n enabled = true\n drivers = [\"fake\"]\n"+join+"}\n"))
	}
	s.serves("compute", "nova", f.servers[1].url()+"/compute/v2.1")
	s.serves("image", "glance", f.servers[1].url()+"/image")
	s.serves("network", "neutron", neutron)
	s.anna()
	for _, a := range append(f.servers, f.clients...) {
		a.start()
	}
	f.servers[1].healthy()
	f.cloud = loginAt(t, keystone, "admin", keystonePassword, "admin")
	f.waitHosts(3)
	disk := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(disk, make([]byte, 1<<20), 0o600))
	s.run("image", "create", "--disk-format", "raw", "--container-format", "bare", "--public", "--file", disk, "empty")
	s.run("flavor", "create", "--id", "small", "--ram", "64", "--disk", "1", "--vcpus", "1", "small")

	u := &neutronUser{cloud: loginAt(t, keystone, "anna", "anna-s3cret", "web"), neutron: neutron + "/v2.0/",
		compute: f.servers[1].url() + "/compute/v2.1"}
	var images struct{ Images []struct{ ID string } }
	require.NoError(t, u.get(f.servers[1].url()+"/image/v2/images", &images))
	u.image = images.Images[0].ID
	u.front, u.back = u.network("front", "10.1.0.0/24"), u.network("back", "10.2.0.0/24")
	code, _ := send(t, http.MethodGet, f.servers[1].url()+"/network/v2.0/networks", u.provider.Token())
	require.Equal(t, 404, code, "Kilonova must not serve a Network API")

	t.Run("an instance gets new and given ports, and gives them back", u.connect)
	t.Run("a build leaves a host where its port cannot be bound", func(t *testing.T) {
		ids := u.createServers(t, "spread", fmt.Sprintf(`[{"uuid": %q}]`, u.front), 3)
		waitStatus(t, u.cloud, 2*time.Minute, "ACTIVE", ids...)
		require.Contains(t, f.clients[1].out.String(), "Binding failed for port")
		require.Contains(t, u.metadata(t, f.servers[2], ids[0], "network_data.json"), u.front)
		for _, id := range ids {
			_, err := u.send(http.MethodDelete, u.compute+"/servers/"+id, "")
			require.NoError(t, err)
		}
		u.noPorts(t)
	})
	t.Run("a live migration moves the binding with its profile", func(t *testing.T) { u.migrate(t, f.cloud) })
	t.Run("a refusal by Neutron is the answer to the request", func(t *testing.T) {
		_, err := u.send(http.MethodPost, u.compute+"/servers", u.spec("refused", fmt.Sprintf(
			`[{"uuid": %q, "fixed_ip": "192.0.2.1"}]`, u.front), 1))
		require.ErrorContains(t, err, "192.0.2.1")
		u.noPorts(t)
	})
	t.Run("a job acts through a trust, and its slot keeps its port", u.job)
	t.Run("the loss of the leader leaves no port", func(t *testing.T) { u.lostLeader(t, f) })
}

// neutronUser is a user with two networks in Neutron.
type neutronUser struct {
	*cloud
	neutron, compute   string // URLs
	image, front, back string
}

func (u *neutronUser) job(t *testing.T) {
	job := strings.TrimSuffix(u.compute, "/compute/v2.1") + "/v1/jobs/shop"
	var slots []api.Slot
	for i, drive := range []bool{false, true} {
		_, err := u.send(http.MethodPut, job, fmt.Sprintf(`{"groups": [{"name": "web", "flavor": "small", "image": "empty",
			"config_drive": %t, "networks": [{"name": "front"}], "update": {"min_healthy_time": "0s"}}]}`, drive))
		require.NoError(t, err)
		eventually(t, 2*time.Minute, "the slot is available", func() error {
			var list struct{ Slots []api.Slot }
			if err := u.get(job+"/slots", &list); err != nil {
				return err
			}
			if s := list.Slots[0]; s.State != "available" || s.Version != uint64(i+1) {
				return fmt.Errorf("it is %+v", s)
			}
			slots = append(slots, list.Slots[0])
			return nil
		})
	}
	require.NotEqual(t, slots[0].InstanceID, slots[1].InstanceID)
	require.Len(t, slots[0].Addresses, 1)
	require.Equal(t, slots[0].Addresses, slots[1].Addresses)
	_, err := u.send(http.MethodDelete, job+"?purge=true", "")
	require.NoError(t, err)
	u.noPorts(t)
}

// migrate moves an instance between the two hosts that Neutron can bind ports to.
func (u *neutronUser) migrate(t *testing.T, admin *cloud) {
	id := u.createServers(t, "moving", fmt.Sprintf(`[{"uuid": %q}]`, u.front), 1)[0]
	waitStatus(t, u.cloud, 2*time.Minute, "ACTIVE", id)
	var list struct {
		Ports []struct {
			ID      string
			Host    string         `json:"binding:host_id"`
			Profile map[string]any `json:"binding:profile"`
		}
	}
	require.NoError(t, admin.get(u.neutron+"ports?device_id="+id, &list))
	port := u.neutron + "ports/" + list.Ports[0].ID
	to := map[string]string{"client-1": "client-3", "client-3": "client-1"}[list.Ports[0].Host]
	_, err := admin.send(http.MethodPut, port, `{"port": {"binding:profile": {"own": true}}}`)
	require.NoError(t, err)
	_, err = admin.send(http.MethodPost, u.compute+"/servers/"+id+"/action",
		fmt.Sprintf(`{"os-migrateLive": {"host": %q, "block_migration": "auto"}}`, to))
	require.NoError(t, err)
	waitStatus(t, u.cloud, 2*time.Minute, "ACTIVE", id)
	list.Ports = nil
	require.NoError(t, admin.get(u.neutron+"ports?device_id="+id, &list))
	require.Equal(t, to, list.Ports[0].Host)
	require.Equal(t, map[string]any{"own": true}, list.Ports[0].Profile)
	var bound struct{ Bindings []struct{ Host string } }
	require.NoError(t, admin.get(port+"/bindings", &bound))
	require.Equal(t, []struct{ Host string }{{to}}, bound.Bindings)
	_, err = u.send(http.MethodDelete, u.compute+"/servers/"+id, "")
	require.NoError(t, err)
	u.noPorts(t)
}

// metadata reads a page of an instance as Neutron's metadata proxy does.
func (u *neutronUser) metadata(t *testing.T, server *agent, id, page string) string {
	t.Helper()
	var shown struct {
		Server struct {
			Project string `json:"tenant_id"`
		}
	}
	require.NoError(t, u.get(u.compute+"/servers/"+id, &shown))
	mac := hmac.New(sha256.New, []byte(servicePassword))
	mac.Write([]byte(id))
	var body []byte
	eventually(t, time.Minute, "metadata", func() (err error) {
		body, err = exec.Command("curl", "-sSf", "--noproxy", "*", "-H", "X-Instance-ID: "+id,
			"-H", "X-Tenant-ID: "+shown.Server.Project, "-H", fmt.Sprintf("X-Instance-ID-Signature: %x", mac.Sum(nil)),
			server.url()+"/openstack/latest/"+page).Output()
		return err
	})
	return string(body)
}

// neutronPort is a port as its owner sees it.
type neutronPort struct {
	ID       string
	DeviceID string `json:"device_id"`
	Owner    string `json:"device_owner"`
	FixedIPs []struct {
		Address string `json:"ip_address"`
	} `json:"fixed_ips"`
}

// create creates an object in Neutron and decodes it.
func (u *neutronUser) create(kind, body string, into any) {
	u.t.Helper()
	b, err := u.send(http.MethodPost, u.neutron+kind+"s", fmt.Sprintf(`{%q: %s}`, kind, body))
	require.NoError(u.t, err)
	var answer map[string]json.RawMessage
	require.NoError(u.t, json.Unmarshal(b, &answer))
	require.NoError(u.t, json.Unmarshal(answer[kind], into))
}

func (u *neutronUser) network(name, cidr string) string {
	var n, subnet struct{ ID string }
	u.create("network", fmt.Sprintf(`{"name": %q}`, name), &n)
	u.create("subnet", fmt.Sprintf(`{"network_id": %q, "ip_version": 4, "cidr": %q}`, n.ID, cidr), &subnet)
	return n.ID
}

// ports returns the ports of the user, by id.
func (u *neutronUser) ports() ([]neutronPort, error) {
	var list struct{ Ports []neutronPort }
	err := u.get(u.neutron+"ports", &list)
	slices.SortFunc(list.Ports, func(a, b neutronPort) int { return strings.Compare(a.ID, b.ID) })
	return list.Ports, err
}

// noPorts waits until no port of the user belongs to an instance, and only want are left.
func (u *neutronUser) noPorts(t *testing.T, want ...string) {
	t.Helper()
	eventually(t, time.Minute, "all ports released", func() error {
		list, err := u.ports()
		var ids []string
		for _, p := range list {
			if p.DeviceID != "" || p.Owner != "" {
				return fmt.Errorf("port %s still belongs to %s %s", p.ID, p.Owner, p.DeviceID)
			}
			ids = append(ids, p.ID)
		}
		if err == nil && !slices.Equal(ids, want) {
			err = fmt.Errorf("there are ports %q", ids)
		}
		return err
	})
}

func (u *neutronUser) spec(name, networks string, count int) string {
	return fmt.Sprintf(
		`{"server": {"name": %q, "imageRef": %q, "flavorRef": "small", "networks": %s, "max_count": %d}}`,
		name, u.image, networks, count)
}

// createServers creates instances and returns the ids of all that the user has.
func (u *neutronUser) createServers(t *testing.T, name, networks string, count int) (ids []string) {
	t.Helper()
	_, err := u.send(http.MethodPost, u.compute+"/servers", u.spec(name, networks, count))
	require.NoError(t, err)
	var list struct{ Servers []struct{ ID string } }
	require.NoError(t, u.get(u.compute+"/servers", &list))
	for _, s := range list.Servers {
		ids = append(ids, s.ID)
	}
	require.Len(t, ids, count)
	return ids
}

func (u *neutronUser) connect(t *testing.T) {
	var given neutronPort
	u.create("port", fmt.Sprintf(`{"network_id": %q}`, u.front), &given)
	id := u.createServers(t, "web", fmt.Sprintf(`[{"uuid": %q, "tag": "new"}, {"port": %q, "tag": "given"}]`, u.back,
		given.ID), 1)[0]
	server := u.compute + "/servers/" + id
	waitStatus(t, u.cloud, 2*time.Minute, "ACTIVE", id)

	var view struct {
		Server struct {
			Addresses map[string][]struct{ Addr string }
			Groups    []struct{ Name string } `json:"security_groups"`
		}
	}
	require.NoError(t, u.get(server, &view))
	require.Equal(t, given.FixedIPs[0].Address, view.Server.Addresses["front"][0].Addr)
	require.Len(t, view.Server.Addresses["back"], 1)
	require.Equal(t, "default", view.Server.Groups[0].Name)
	var found struct{ Servers []struct{ ID string } }
	require.NoError(t, u.get(u.compute+"/servers?ip="+given.FixedIPs[0].Address, &found))
	require.Len(t, found.Servers, 1)
	list, err := u.ports()
	require.NoError(t, err)
	require.Len(t, list, 2)
	for _, p := range list {
		require.Equal(t, [2]string{id, "compute:nova"}, [2]string{p.DeviceID, p.Owner})
	}

	b, err := u.send(http.MethodPost, server+"/os-interface", fmt.Sprintf(
		`{"interfaceAttachment": {"net_id": %q, "tag": "later"}}`, u.front))
	require.NoError(t, err)
	var attached struct {
		Interface struct {
			PortID string `json:"port_id"`
			Tag    string
		} `json:"interfaceAttachment"`
	}
	require.NoError(t, json.Unmarshal(b, &attached))
	require.Equal(t, "later", attached.Interface.Tag)
	var interfaces struct{ InterfaceAttachments []struct{ Tag string } }
	require.NoError(t, u.get(server+"/os-interface", &interfaces))
	require.Equal(t, []struct{ Tag string }{{"new"}, {"given"}, {"later"}}, interfaces.InterfaceAttachments)

	for _, port := range []string{attached.Interface.PortID, given.ID} {
		eventually(t, time.Minute, "detachment of "+port, func() error {
			_, err := u.send(http.MethodDelete, server+"/os-interface/"+port, "")
			return err
		})
	}
	eventually(t, time.Minute, "one port left", func() error {
		list, err := u.ports()
		if err == nil && (len(list) != 2 || list[slices.IndexFunc(list, func(p neutronPort) bool {
			return p.ID == given.ID
		})].DeviceID != "") {
			err = fmt.Errorf("there are %+v", list)
		}
		return err
	})
	_, err = u.send(http.MethodDelete, server, "")
	require.NoError(t, err)
	u.noPorts(t, given.ID)
	_, err = u.send(http.MethodDelete, u.neutron+"ports/"+given.ID, "")
	require.NoError(t, err)
}

// lostLeader kills the leader while it creates ports, and again while instances are deleted.
func (u *neutronUser) lostLeader(t *testing.T, f *fleet) {
	busy := func(request func(a *agent) error, until func(ports int) bool) {
		a := f.leader()
		ended := make(chan error, 1)
		go func() { ended <- request(a) }()
		eventually(t, time.Minute, "work on ports", func() error {
			list, err := u.ports()
			if err == nil && !until(len(list)) {
				err = fmt.Errorf("there are %d ports", len(list))
				select {
				case refused := <-ended:
					require.NoError(t, refused, "before the leader was killed")
					ended <- nil
				default:
				}
			}
			return err
		})
		a.kill()
		<-ended
		a.start()
		eventually(t, time.Minute, "a leader", func() error { return u.get(u.compute+"/servers", &struct{}{}) })
	}
	// the requests fail or not, depending on the moment
	busy(func(a *agent) (err error) {
		for n := range 5 {
			_, failed := u.send(http.MethodPost, a.url()+"/compute/v2.1/servers", u.spec(fmt.Sprint("many-", n),
				fmt.Sprintf(`[{"uuid": %q}, {"uuid": %q}]`, u.front, u.back), 2))
			err = errors.Join(err, failed)
		}
		return err
	}, func(ports int) bool { return ports > 4 })
	remove := func() (left int, err error) {
		var list struct{ Servers []struct{ ID string } }
		err = u.get(u.compute+"/servers", &list)
		for _, s := range list.Servers {
			_, _ = u.send(http.MethodDelete, u.compute+"/servers/"+s.ID, "")
		}
		return len(list.Servers), err
	}
	before, err := u.ports()
	require.NoError(t, err)
	busy(func(*agent) error { _, err := remove(); return err }, func(ports int) bool { return ports < len(before) })
	eventually(t, time.Minute, "deletion of all instances", func() error {
		left, err := remove()
		if left > 0 {
			err = fmt.Errorf("%d are left", left)
		}
		return err
	})
	u.noPorts(t)
}
