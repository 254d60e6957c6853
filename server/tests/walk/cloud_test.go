package walk

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/apis"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/jobfile"
	"github.com/kilonova-cloud/kilonova/internal/openapitest"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	s3api "github.com/kilonova-cloud/kilonova/server/aws/s3/api"
	"github.com/kilonova-cloud/kilonova/server/backup"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/image/signature/signaturetest"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/kept"
	"github.com/kilonova-cloud/kilonova/server/maintenance"
	"github.com/kilonova-cloud/kilonova/server/native"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/problem"
	"github.com/kilonova-cloud/kilonova/server/region"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// A side is a domain with a project, a user and one object of each kind. All callers are the user
// of the side own. The variables of no side are shared.
const (
	own     = "own"
	foreign = "foreign"
	shared  = "shared"
)

// hostName begins the names of all hosts.
const hostName = "secret-host"

// cloud serves the agent's services on a core in this process.
type cloud struct {
	t         *testing.T
	core      *coretest.Core
	services  []*httpapi.Service
	backups   *backup.Service
	targetDir string
	handler   http.Handler
	setup     map[string][]line            // setup.tsv by section
	vars      map[string]map[string]string // by side and name
	// described, if set, checks each exchange.
	described *openapitest.Checker
}

// newCloud returns a cloud with both sides. overrides is the text of a policy file.
func newCloud(t *testing.T, overrides string) *cloud {
	t.Helper()
	ids := apitest.New(t, identity.Options{})
	c := &cloud{t: t, core: ids.Core, setup: map[string][]line{}, vars: map[string]map[string]string{
		own: {"name": "secret-own"}, foreign: {"name": "secret-foreign"},
		shared: {"root": ids.AdminToken(), "root_project": string(ids.Admin.DefaultProjectID),
			"root_user": string(ids.Admin.ID)}}}
	signer := signaturetest.New(t, "signer", signaturetest.Options{})
	c.vars[shared]["pem"], c.vars[shared]["csr"] = strconv.Quote(signer.PEM()), strconv.Quote(signer.CSR(t))
	for _, role := range []string{"reader", "member", "manager", "admin", "service"} {
		c.vars[shared][role+"_role"] = string(ids.Role(role))
	}
	c.addMachines()
	c.core.Write(func(tx *state.Txn) {
		s := *settings.GetClusterSettings(tx)
		s.ClusterID = "cluster" // a target of backups names its writer
		settings.PutClusterSettings(tx, &s)
	})
	auth := token.NewAuthenticator(c.core, nil)
	images, nets := image.New(c.core, image.Options{}), network.New(c.core, network.Options{})
	storage := volume.New(c.core, volume.Options{Images: compute.ClusterImages(images),
		RootKey: sync.OnceValue(rootkey.Key{}.Next)})
	regions := federation.New(federation.Config{Region: "RegionOne", RPCAddr: "127.0.0.1:1",
		Logger: hclog.NewNullLogger()}, c.core)
	t.Cleanup(regions.Close)
	computing := compute.New(c.core, compute.Options{Images: compute.ClusterImages(images), Tokens: auth,
		Legacy: true, VPN: compute.VPN{Image: "vpn", Flavor: "small"}, Regions: region.Peers{Federation: regions},
		ReclaimAfter: time.Hour, OffloadAfter: time.Hour,
		Consoles: compute.Consoles{BuiltIn: true, TokenTTL: time.Hour, SessionTTL: time.Hour}},
		compute.ClusterNetworks(c.core, nets, compute.ClusterVolumes(c.core, storage, compute.Services{})))
	c.targetDir = t.TempDir()
	store, err := target.New(target.Options{Name: "store", Dir: c.targetDir, Passphrase: []byte("passphrase")})
	require.NoError(t, err)
	c.backups = backup.New(c.core, backup.Options{Targets: &backup.Targets{Own: []*target.Target{store},
		Default: store.Name()}, Hosts: closedDisks{}})
	c.services = apis.Services(apis.Parts{Core: c.core, Compute: computing, Image: images, Network: nets,
		Volume: storage, S3: s3api.Options{Service: c.objectService()},
		Regions: regions, BootstrapSecret: "bootstrap",
		Identity: &apis.Identity{Tokens: auth, Options: identity.Options{
			Passwords: ids.Passwords, TokenTTL: time.Hour, Endpoints: []identity.Endpoint{identity.Compute}}},
		Native: native.Options{Auth: auth, Compute: computing, ReadJob: jobfile.ReadPlain, Backups: c.backups,
			Kept:        kept.New(c.core, closedDisks{}, hclog.NewNullLogger()),
			Jobs:        job.New(c.core, job.Options{Compute: computing, Network: nets, Tokens: auth}),
			Problems:    problem.New(c.core, problem.Options{}),
			Maintenance: maintenance.New(c.core, computing, maintenance.Settings{}),
			Metrics: native.WithHostMetrics(c.core, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "text/plain")
				fmt.Fprintln(w, "up 1")
			}))},
		Log: hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off}), Membership: membership{}})
	rules, err := policy.Parse("policy.yaml", []byte(overrides), config.PolicyRules())
	require.NoError(t, err)
	c.handler, err = httpapi.NewHandler(c.core, c.services, httpapi.Options{Auth: auth, Policy: policy.NewLive(rules)})
	require.NoError(t, err)
	for _, l := range readLines(t, "setup.tsv", 4) {
		c.setup[l.section] = append(c.setup[l.section], l)
	}
	c.run("shared", shared)
	c.run("side", own)
	c.run("side", foreign)
	return c
}

func (c *cloud) objectService() *s3.Service {
	store, err := objectstore.New(objectstore.Config{ID: "server-1", Dir: c.t.TempDir()}, c.core)
	require.NoError(c.t, err)
	limits := objects.Limits{ClusterObjects: -1, Buckets: -1, Objects: -1, Bytes: -1}
	return s3.New(c.core, store, s3.Options{Limits: limits})
}

// addMachines adds a server, and hosts that answer all calls.
func (c *cloud) addMachines() {
	blobs, err := blob.Open(c.t.TempDir(), nil)
	require.NoError(c.t, err)
	c.core.BlobStore = blob.Single{Store: blobs, ServerID: "server-1"}
	c.core.Agents = []nomadlike.Member{{Name: "server-1", Role: "server", Status: "alive"}}
	c.core.Info.Peers = []nomadlike.Peer{{ID: "server-1", Leader: true}}
	c.core.Info.LeaderID, c.core.Info.LeaderAddr = "server-1", "192.0.2.9:4747"
	c.core.Console = func(*instances.Instance, int) ([]byte, error) { return []byte("login:"), nil }
	c.core.Measure = func(*instances.Instance) (*instances.Diagnostics, error) {
		return &instances.Diagnostics{GuestAgent: &instances.GuestAgent{}}, nil
	}
	c.core.Endpoint = func(*instances.Instance, string) (*instances.ConsoleEndpoint, error) {
		return &instances.ConsoleEndpoint{Host: hostName, Port: 5900}, nil
	}
	c.core.HostCalls = coretest.HostCalls{Uptime: "1 day", Power: func(structs.HostID, string) error { return nil },
		Usage: func(context.Context, *usage.Query) (*usage.Report, error) { return &usage.Report{}, nil },
		Manageable: func(*volumes.ManageableRequest) ([]volumes.Manageable, error) {
			return []volumes.Manageable{{Name: "found", SizeGiB: 1}}, nil
		}}
	for i := range 3 {
		h := c.core.AddHost(fmt.Sprint(hostName, i))
		_, err := networks.AgentRegister.Propose(c.t.Context(), c.core, &networks.AgentRegisterRequest{
			Agent: networks.Agent{HostID: h.ID, Host: h.Name, Tunnel: netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})}})
		require.NoError(c.t, err)
		require.NoError(c.t, c.stores().AddStore(h.ID))
	}
	// Drive fills the hosts in this order, so the last one stays empty.
	for h := range instances.Hosts(c.core.Stale()) {
		c.vars[shared]["host"], c.vars[shared]["host_id"] = h.Name, string(h.ID)
	}
}

func (c *cloud) stores() volumestest.Hosts {
	return volumestest.Hosts{Proposer: c.core, State: c.core.Stale}
}

type membership struct{}

func (membership) CreateToken(context.Context, bool, structs.HostID, time.Duration) (*admission.Token, string, error) {
	return &admission.Token{}, "token", nil
}
func (membership) GossipKeyIDs() []string                            { return []string{"key"} }
func (membership) RotateGossipKey(context.Context) ([]string, error) { return nil, nil }

// expand replaces $name by a variable of the side or a shared one, and $SIDE_name by one of SIDE.
func (c *cloud) expand(text, side string) string {
	return os.Expand(text, func(name string) string {
		from := side
		if first, rest, _ := strings.Cut(name, "_"); first == own || first == foreign {
			from, name = first, rest
		}
		for _, s := range []string{from, shared} {
			if value, ok := c.vars[s][name]; ok {
				return value
			}
		}
		c.t.Fatalf("setup.tsv does not define $%s, which %q needs", name, text)
		return ""
	})
}

// run sends the requests of a section of setup.tsv.
func (c *cloud) run(section, side string) {
	c.t.Helper()
	require.Contains(c.t, c.setup, section, "setup.tsv has no such section")
	c.vars[shared]["index_before_setup"] = fmt.Sprint(c.core.Stale().Index())
	defer func() { c.core.Hold = nil }()
	for _, l := range c.setup[section] {
		switch l.fields[0] {
		case "hold":
			c.core.Hold = func(*instances.Operation) bool { return true }
		case "hold-disks":
			c.core.Hold = func(op *instances.Operation) bool { return op.Kind.OpensDisks() }
		case "commit":
			c.commitBackups()
		case "keep":
			c.keepDisks(side)
		case "fence":
			for h := range instances.Hosts(c.core.Stale()) {
				require.NoError(c.t, c.core.FenceHost(c.t.Context(), h, structs.TimeOf(time.Now())))
			}
		default:
			method, path, _ := strings.Cut(c.expand(l.fields[1], side), " ")
			a := c.send(request{method: method, path: path, body: c.expand(l.fields[2], side),
				token: c.expand(l.fields[0], side), version: "compute 2.100, placement 1.39, volume 3.71"})
			require.Less(c.t, a.Code, 300, "%s: %s", l.place, a.Body)
			c.core.Drive(nil)
			require.NoError(c.t, c.stores().Finish())
			for definition := range strings.FieldsSeq(l.fields[3]) {
				name, source, _ := strings.Cut(definition, "=")
				c.vars[side][name] = extract(a, source)
				require.NotEmpty(c.t, c.vars[side][name], "%s: no %s in %s", l.place, source, a.Body)
			}
		}
	}
}

// keepDisks gives a side the records that an evacuation from a host leaves when that host is deleted.
func (c *cloud) keepDisks(side string) {
	vars := c.vars[side]
	id, project := structs.InstanceID(vars["server"]), structs.ProjectID(vars["project"])
	vars["kept"], vars["loss"] = "kept-"+vars["server"], vars["server"]+".1"
	c.core.Write(func(tx *state.Txn) {
		instances.PutOrphan(tx, &instances.Orphan{HostID: "gone", Guest: instances.Guest{InstanceID: id},
			Kept: &instances.Kept{ID: vars["kept"], ProjectID: project}})
		instances.PutDiskLoss(tx, &instances.DiskLoss{InstanceID: id, Index: 1, ProjectID: project})
	})
}

// closedDisks plays hosts that accept every request of an import or export, and have no data.
type closedDisks struct{}

func (closedDisks) DiskSession(context.Context, *backups.SessionRequest) (*backups.SessionReply, error) {
	return &backups.SessionReply{}, nil
}

// commitBackups plays the hosts of the backups that are held.
func (c *cloud) commitBackups() {
	// The state goes back after a take-over, and the target does not.
	require.NoError(c.t, os.RemoveAll(filepath.Join(c.targetDir, "writer.json")))
	for op := range instances.ActiveOperations(c.core.Stale()) {
		req := &backups.Request{HostID: op.HostID, Work: backups.Work{OperationID: op.ID}}
		plan, err := c.backups.Plan(c.t.Context(), req)
		require.NoError(c.t, err)
		require.NoError(c.t, c.backups.Commit(c.t.Context(), req, &backups.Result{Machine: plan.Machine}))
	}
	c.core.Hold = nil
	c.core.Drive(nil)
}

// extract returns a header of a response, or the value at a path such as "ports.0.id" in its body.
func extract(a *httptest.ResponseRecorder, source string) string {
	var v any
	if header := a.Header().Get(source); header != "" || json.Unmarshal(a.Body.Bytes(), &v) != nil {
		return header
	}
	for step := range strings.SplitSeq(source, ".") {
		list, _ := v.([]any)
		object, _ := v.(map[string]any)
		if i, err := strconv.Atoi(step); err == nil && i < len(list) {
			v = list[i]
		} else if v = object[step]; v == nil {
			return ""
		}
	}
	return fmt.Sprint(v)
}

type request struct {
	method, path, body     string
	token, version, header string
	endless                bool // the response is a stream
	waits                  bool // the handler waits for a host
}

// streamRecorder ends a stream soon after its last line.
type streamRecorder struct {
	*httptest.ResponseRecorder
	end *time.Timer
}

func (s streamRecorder) Flush() {
	pause := 20 * time.Millisecond
	if !bytes.Contains(s.Body.Bytes(), []byte(`"events"`)) {
		pause = time.Second // on a busy machine, the first events may come late
	}
	s.end.Reset(pause)
}

func (c *cloud) send(r request) *httptest.ResponseRecorder {
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, r.method, "http://cloud"+r.path, strings.NewReader(r.body))
	require.NoError(c.t, err)
	req.RemoteAddr = "192.0.2.1:1234"
	switch {
	case r.body == "":
	case r.body[0] == '{':
		req.Header.Set("Content-Type", "application/json")
	case r.body[0] == '[':
		req.Header.Set("Content-Type", "application/openstack-images-v2.1-json-patch")
	default:
		req.Header.Set("Content-Type", "application/octet-stream")
	}
	for _, header := range []string{"X-Auth-Token:" + r.token, "OpenStack-API-Version:" + r.version, r.header} {
		if name, value, _ := strings.Cut(header, ":"); value != "" {
			req.Header.Set(name, value)
		}
	}
	if r.waits {
		var hosts sync.WaitGroup
		defer hosts.Wait()
		defer cancel()
		hosts.Go(func() {
			for ctx.Err() == nil {
				c.core.Drive(nil)
				runtime.Gosched()
			}
		})
	}
	a := httptest.NewRecorder()
	if r.endless {
		end := time.AfterFunc(time.Hour, cancel)
		defer end.Stop()
		c.handler.ServeHTTP(streamRecorder{a, end}, req)
	} else {
		c.handler.ServeHTTP(a, req)
	}
	if c.described != nil {
		c.described.Check(req, a.Code, a.Header(), a.Body.Bytes())
	}
	return a
}
