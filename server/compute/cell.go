package compute

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Rules of the cells.
var (
	RuleCells      = policy.Define("os_compute_api:os-cells", policy.Admin)
	RuleCreateCell = policy.Define("os_compute_api:os-cells:create", policy.Admin)
	RuleUpdateCell = policy.Define("os_compute_api:os-cells:update", policy.Admin)
	RuleDeleteCell = policy.Define("os_compute_api:os-cells:delete", policy.Admin)
	RuleSyncCells  = policy.Define("os_compute_api:os-cells:sync_instances", policy.Admin)
)

// Cell is a region as Nova's first cells show it: the authoritative one is the parent of all others.
type Cell struct {
	Name, Type string // parent, child or self
	Host       string // with Port, the RPC address of one of the region's servers; "" if none is known
	Port       int
}

func cellOf(rd state.Reader, r *regions.Region) Cell {
	c := Cell{Name: r.Name, Type: "child"}
	if r.Name == regions.Authority(rd) {
		c.Type = "parent"
	}
	if len(r.Servers) > 0 {
		host, port, _ := net.SplitHostPort(r.Servers[0].RPC)
		c.Host = host
		c.Port, _ = strconv.Atoi(port)
	}
	return c
}

// neighbours returns the parent of this region, or its children.
func neighbours(rd state.Reader) (cells []Cell) {
	for r := range regions.All(rd) {
		if own := regions.Own(rd); r.Name != own && (regions.Authority(rd) == own || regions.Authority(rd) == r.Name) {
			cells = append(cells, cellOf(rd, r))
		}
	}
	return cells
}

// NoCell is the error for an unknown cell.
func NoCell(name string) error { return notFound("Cell %s doesn't exist.", name) }

func (s *Service) readCells(ctx context.Context, caller policy.Caller, rule *policy.Rule) (rd state.Reader, err error) {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return rd, err
	}
	return s.core.Read(ctx)
}

// Cells returns the parent of this region, or its children by name.
func (s *Service) Cells(ctx context.Context, caller policy.Caller) ([]Cell, error) {
	rd, err := s.readCells(ctx, caller, RuleCells)
	if err != nil {
		return nil, err
	}
	return neighbours(rd), nil
}

// OwnCell returns this region, and the sorted types of its hypervisors.
func (s *Service) OwnCell(ctx context.Context, caller policy.Caller) (c Cell, hypervisors []string, _ error) {
	rd, err := s.readCells(ctx, caller, RuleCells)
	if err != nil {
		return c, nil, err
	}
	if c.Name = regions.Own(rd); regions.Get(rd, c.Name) != nil {
		c = cellOf(rd, regions.Get(rd, c.Name))
	}
	c.Type, hypervisors = "self", []string{}
	for h := range instances.Hosts(rd) {
		if h.HypervisorType != "" && !slices.Contains(hypervisors, h.HypervisorType) {
			hypervisors = append(hypervisors, h.HypervisorType)
		}
	}
	slices.Sort(hypervisors)
	return c, hypervisors, nil
}

// CreateCell returns a token with which a cluster joins as a child within an hour. url becomes that of this region
// if it has none.
func (s *Service) CreateCell(ctx context.Context, caller policy.Caller, name, url string) (string, error) {
	rd, err := s.readCells(ctx, caller, RuleCreateCell)
	if err != nil {
		return "", err
	}
	if s.Regions == nil {
		return "", errNotSupported
	}
	if regions.GetFederation(rd) != nil {
		url = ""
	}
	token, _, err := s.Regions.CreateToken(ctx, name, url, time.Hour)
	return token, err
}

// UpdateCell changes the addresses of a region that are set: that of a server, which other regions then try before
// those that the region has published, and its URL. forget removes that address of a server.
func (s *Service) UpdateCell(ctx context.Context, caller policy.Caller, to Cell, url string,
	forget bool) (c Cell, _ error) {
	rd, err := s.readCells(ctx, caller, RuleUpdateCell)
	if err != nil {
		return c, err
	}
	old := regions.Get(rd, to.Name)
	if old == nil {
		return c, NoCell(to.Name)
	}
	c = cellOf(rd, old)
	if to.Type != "" && to.Type != c.Type {
		return c, invalid("Cell %s is a %s (want `kilonova region promote` to change that).", c.Name, c.Type)
	}
	servers := slices.DeleteFunc(slices.Clone(old.Servers), func(v regions.Server) bool { return v.Gossip == "" })
	if forget && to.Port != 0 {
		return c, invalid("An empty rpc_host removes the address (want no rpc_port with it).")
	}
	if forget && len(servers) == 0 {
		return c, invalid("Cell %s has published no other address (want another rpc_host).", c.Name)
	}
	if url != "" {
		if err := s.Regions.SetURL(ctx, to.Name, url); err != nil {
			return c, err
		}
	}
	if to.Host != "" || to.Port != 0 {
		first := regions.Server{RPC: net.JoinHostPort(cmp.Or(to.Host, c.Host), strconv.Itoa(cmp.Or(to.Port, c.Port)))}
		if i := slices.IndexFunc(servers, func(v regions.Server) bool { return v.RPC == first.RPC }); i >= 0 {
			first = servers[i]
			servers = slices.Delete(servers, i, i+1)
		}
		servers = slices.Insert(servers, 0, first)
	} else if !forget {
		return c, nil
	}
	changed := regions.Region{Name: c.Name, Servers: servers}
	_, err = regions.Update.Propose(ctx, s.core, &regions.UpdateRequest{Region: changed})
	return cellOf(rd, &changed), err
}

// DeleteCell removes a region from the federation.
func (s *Service) DeleteCell(ctx context.Context, caller policy.Caller, name string) error {
	rd, err := s.readCells(ctx, caller, RuleDeleteCell)
	if err != nil {
		return err
	}
	if regions.Get(rd, name) == nil {
		return NoCell(name)
	}
	return s.Regions.Remove(ctx, name)
}

// SyncCells removes the pointers of a project, or of all for "", to deleted instances. It returns KindUnavailable
// if a region is down, after it has checked the others.
func (s *Service) SyncCells(ctx context.Context, caller policy.Caller, project structs.ProjectID) error {
	rd, err := s.readCells(ctx, caller, RuleSyncCells)
	if err != nil {
		return err
	}
	return s.collect(ctx, s.core, rd, project)
}

// Free is the free memory or disk of hosts.
type Free struct {
	TotalMiB int64 `codec:"total"`
	// Units has, by the size of each flavor in MiB, how often it fits if a tenth of each host is reserved.
	Units map[string]int64 `codec:"units"`
}

// Capacities are those of the hosts that take instances.
type Capacities struct {
	Memory Free `codec:"ram"`
	Disk   Free `codec:"disk"`
}

func (f *Free) add(other Free) {
	f.TotalMiB += other.TotalMiB
	for size, n := range other.Units {
		f.Units[size] += n
	}
}

// freeOf counts one resource. inMiB selects it.
func freeOf(rd state.Reader, inMiB func(instances.Resources) int64, size func(*instances.Flavor) int64) Free {
	f, units := Free{Units: map[string]int64{}}, map[int64]int64{}
	for flavor := range instances.Flavors(rd) {
		units[size(flavor)] = 0
	}
	for h := range instances.Hosts(rd) {
		if ok, _ := h.Schedulable(); !ok {
			continue
		}
		free := max(0, inMiB(h.Total.Sub(h.Reserved).Sub(instances.GetHostUsage(rd, h.ID).Used)))
		f.TotalMiB += free
		for size := range units {
			if size > 0 {
				units[size] += max(0, 10*free-inMiB(h.Total)) / (10 * size)
			}
		}
	}
	for size, n := range units {
		f.Units[strconv.FormatInt(size, 10)] = n
	}
	return f
}

func capacitiesOf(rd state.Reader) *Capacities {
	return &Capacities{
		Memory: freeOf(rd, func(r instances.Resources) int64 { return r.MemoryMiB },
			func(f *instances.Flavor) int64 { return f.MemoryMiB }),
		Disk: freeOf(rd, func(r instances.Resources) int64 { return r.DiskGiB << 10 },
			func(f *instances.Flavor) int64 { return (f.RootGiB + f.EphemeralGiB) << 10 })}
}

// Capacities implements Peer.
func (p LocalPeer) Capacities(ctx context.Context, _ *structs.Ack) (*Capacities, error) {
	rd, err := p.Service.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return capacitiesOf(rd), nil
}

// CellCapacities returns those of this region or of one of Cells. For "" it returns the sum of this region and its
// children that answer.
func (s *Service) CellCapacities(ctx context.Context, caller policy.Caller, name string) (*Capacities, error) {
	rd, err := s.readCells(ctx, caller, RuleCells)
	if err != nil {
		return nil, err
	}
	ask := func(region string) (*Capacities, error) {
		peer, err := s.Regions.Peer(ctx, region)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		return peer.Capacities(ctx, &structs.Ack{})
	}
	cells := neighbours(rd)
	if slices.ContainsFunc(cells, func(c Cell) bool { return c.Name == name }) {
		return ask(name)
	} else if name != "" && name != regions.Own(rd) {
		return nil, NoCell(name)
	}
	sum, parts := capacitiesOf(rd), make([]*Capacities, len(cells))
	var wg sync.WaitGroup
	for i, c := range cells {
		if name == "" && c.Type == "child" {
			wg.Go(func() { parts[i], _ = ask(c.Name) }) // a region that is down takes no instances
		}
	}
	wg.Wait()
	for _, part := range parts {
		if part != nil {
			sum.Memory.add(part.Memory)
			sum.Disk.add(part.Disk)
		}
	}
	return sum, nil
}
