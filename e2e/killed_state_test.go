//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

type instanceView struct {
	ID, Name, Host string
	VM             instances.VMState `json:"vm_state"`
	Task           string            `json:"task_state"`
	Fault          any
}

type migrationView struct {
	UUID, Status string
	Type         string `json:"migration_type"`
	Instance     string `json:"instance_uuid"`
	Source       string `json:"source_compute"`
	Dest         string `json:"dest_compute"`
}

// guest is a guest in the journal of the fake driver.
type guest struct {
	ID     string
	State  string
	Power  driver.PowerState
	VCPUs  int64 `json:"cpus"`
	Memory int64 `json:"mem"`

	Interfaces []struct{ ID string } `json:"nics"`
}

func guestsOf(a *agent) (map[string]guest, error) {
	_, all, err := journalOf(a)
	return all, err
}

type hostRecord struct{ Control int64 }

// journalOf reads the journal of a client's fake driver, which need not be running. It ignores an
// incomplete last line.
func journalOf(a *agent) (host hostRecord, all map[string]guest, err error) {
	all = map[string]guest{}
	b, err := os.ReadFile(filepath.Join(a.dir, "drivers", "fake", "guests.journal"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return host, nil, err
	}
	for line := range bytes.Lines(b) {
		var e struct {
			G *guest
			D *struct{ ID string }
			H *hostRecord
		}
		if !bytes.HasSuffix(line, []byte("\n")) {
			break
		}
		if err := json.Unmarshal(line, &e); err != nil {
			return host, nil, err
		}
		switch {
		case e.G != nil:
			all[e.G.ID] = *e.G
		case e.D != nil:
			delete(all, e.D.ID)
		case e.H != nil:
			host = *e.H
		}
	}
	return host, all, nil
}

var powerOf = map[instances.VMState]driver.PowerState{
	instances.VMActive: driver.PowerRunning, instances.VMRescued: driver.PowerRunning,
	instances.VMResized: driver.PowerRunning, instances.VMPaused: driver.PowerPaused,
	instances.VMSuspended: driver.PowerSuspended, instances.VMStopped: driver.PowerShutdown,
	instances.VMSoftDeleted: driver.PowerShutdown,
	instances.VMShelved:     driver.PowerShutdown,
}

// anyPower matches every power state; it is expected of instances in ERROR.
const anyPower driver.PowerState = -1

// waitConsistent waits until records, claims and guests agree: no instance has a task, and each has
// one guest in the right state on its host. A resized instance also has its old guest, powered off,
// on the source host.
func (k *killTest) waitConsistent(c *cloud, a *agent) map[string]instanceView {
	k.t.Helper()
	byID := map[string]instanceView{}
	eventually(k.t, 30*time.Second, "consistent records, claims and guests", func() error {
		var l struct{ Instances []instanceView }
		if err := c.get(a.url()+"/v1/instances?all_projects=true", &l); err != nil {
			return err
		}
		var m struct{ Migrations []migrationView }
		if err := c.get(a.url()+"/compute/v2.1/os-migrations", &m); err != nil {
			return err
		}
		clear(byID)
		want := map[string]map[string]driver.PowerState{}
		expect := func(host, id string, p driver.PowerState) {
			if want[host] == nil {
				want[host] = map[string]driver.PowerState{}
			}
			want[host][id] = p
		}
		for _, i := range l.Instances {
			power, ok := powerOf[i.VM]
			switch {
			case i.VM == instances.VMDeleted:
				continue
			case i.VM == instances.VMError && k.hostLost && i.Task == "":
				if i.Host != "" {
					expect(i.Host, i.ID, anyPower)
				}
			case i.Task != "" || i.VM == instances.VMError:
				return fmt.Errorf("%+v", i)
			case ok:
				expect(i.Host, i.ID, power)
			case i.VM != instances.VMShelvedOffloaded:
				return fmt.Errorf("%+v", i)
			}
			byID[i.ID] = i
		}
		moved := map[string]string{}
		for _, m := range m.Migrations {
			moved[m.UUID] = m.Instance
			resized := byID[m.Instance].VM == instances.VMResized
			switch {
			case m.Status == "finished" && resized:
				expect(m.Source, m.Instance, driver.PowerShutdown)
			case k.hostLost && slices.Contains([]string{"error", "failed", "cancelled"}, m.Status):
			case !slices.Contains([]string{"confirmed", "reverted", "completed"}, m.Status):
				return fmt.Errorf("migration %+v", m)
			}
		}
		return errors.Join(k.guestsAre(c, a, want), k.claimsAre(c, a, want, moved), k.portsAre(c, a, byID),
			k.volumesAre(c, a, byID))
	})
	return byID
}

// guestsAre compares the drivers' guests with the expected ones, and their resources with the used
// resources of each host.
func (k *killTest) guestsAre(c *cloud, a *agent, want map[string]map[string]driver.PowerState) error {
	var hosts struct {
		Hosts []struct {
			Name string
			Used struct {
				VCPUs  int64
				Memory int64 `json:"memory_mib"`
			}
			Instances int64
			Building  int64
		}
	}
	if err := c.get(a.url()+"/v1/hosts", &hosts); err != nil {
		return err
	}
	var wrong []string
	for _, h := range hosts.Hosts {
		i := slices.IndexFunc(k.clients, func(a *agent) bool { return a.name == h.Name })
		guests, err := guestsOf(k.clients[i])
		if err != nil {
			return err
		}
		have := map[string]driver.PowerState{}
		vcpus, memory := h.Used.VCPUs, h.Used.Memory
		for id, g := range guests {
			if g.State != "" {
				return fmt.Errorf("%s: %+v", h.Name, g)
			}
			have[id] = g.Power
			if want[h.Name][id] == anyPower {
				have[id] = anyPower
			}
			vcpus, memory = vcpus-g.VCPUs, memory-g.Memory
		}
		for _, id := range slices.Concat(slices.Collect(maps.Keys(have)), slices.Collect(maps.Keys(want[h.Name]))) {
			is, found := have[id]
			should, known := want[h.Name][id]
			if is != should || found != known {
				ops, _ := k.operations(c, a, "instance="+id)
				wrong = append(wrong, fmt.Sprintf("%s on %s: exists %v, power %d; want %v, %d; operations: %+v", id,
					h.Name,
					found, is, known, should, ops))
			}
		}
		if vcpus != 0 || memory != 0 || h.Building != 0 {
			return fmt.Errorf("used resources of %s do not match its %d guests: difference %d vcpus, %d MiB; %+v",
				h.Name, len(guests), vcpus, memory, h)
		}
	}
	if len(wrong) > 0 {
		slices.Sort(wrong)
		return fmt.Errorf("wrong guests: %s", strings.Join(slices.Compact(wrong), "; "))
	}
	return nil
}

// claimsAre compares the claims on each host with the expected guests. moved has the instance of each
// migration, which is the consumer of the claim on its source host.
func (k *killTest) claimsAre(c *cloud, a *agent, want map[string]map[string]driver.PowerState,
	moved map[string]string) error {
	var providers struct {
		ResourceProviders []struct{ UUID, Name string } `json:"resource_providers"`
	}
	if err := c.get(a.url()+"/placement/resource_providers", &providers); err != nil {
		return err
	}
	for _, p := range providers.ResourceProviders {
		var v struct{ Allocations map[string]any }
		if err := c.get(a.url()+"/placement/resource_providers/"+p.UUID+"/allocations", &v); err != nil {
			return err
		}
		var have []string
		for consumer := range v.Allocations {
			have = append(have, cmp.Or(moved[consumer], consumer))
		}
		slices.Sort(have)
		if guests := slices.Sorted(maps.Keys(want[p.Name])); !slices.Equal(have, guests) {
			return fmt.Errorf("claims on %s are %v, want %v", p.Name, have, guests)
		}
	}
	return nil
}
