package command

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	computeapi "github.com/kilonova-cloud/kilonova/server/compute/api"
	"github.com/kilonova-cloud/kilonova/server/console"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	identityapi "github.com/kilonova-cloud/kilonova/server/identity/api"
	"github.com/kilonova-cloud/kilonova/server/identity/bootstrap"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/image"
	imageapi "github.com/kilonova-cloud/kilonova/server/image/api"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/maintenance"
	"github.com/kilonova-cloud/kilonova/server/native"
	"github.com/kilonova-cloud/kilonova/server/network"
	networkapi "github.com/kilonova-cloud/kilonova/server/network/api"
	"github.com/kilonova-cloud/kilonova/server/ui"
	"github.com/kilonova-cloud/kilonova/server/volume"
	volumeapi "github.com/kilonova-cloud/kilonova/server/volume/api"
)

// testCloud serves everything that the command line uses over HTTP, on an in-process core. Its hosts
// complete the steps of operations at once.
type testCloud struct {
	t        *testing.T
	url      string
	uiDir    string // has no dashboard until a test writes index.html
	core     *coretest.Core
	jobs     *job.Service
	hosts    *maintenance.Service
	logger   hclog.InterceptLogger
	admin    *identities.IdentityUpsertRequest // set by login
	alsoWork func()                            // if set, work calls it before each step and after each change

	mu   sync.Mutex
	fail func(*instances.Operation) string // error of a host's step; nil for success
}

// newCloud starts a cloud without an administrator. Tests that use it change the environment, so
// they cannot be parallel.
func newCloud(t *testing.T, options ...func(*compute.Options)) *testCloud {
	t.Helper()
	clearEnvironment(t)
	store, err := blob.Open(t.TempDir(), nil)
	require.NoError(t, err)
	core := coretest.New()
	core.BlobStore = &blob.Single{Store: store, ServerID: "s1"}
	core.Info = nomadlike.ClusterInfo{ServerID: "s1", LeaderID: "s1", LeaderAddr: "127.0.0.1:4747", IsLeader: true,
		Peers: []nomadlike.Peer{{ID: "s1", Addr: "127.0.0.1:4747", Voter: true, Leader: true},
			{ID: "s2", Addr: "127.0.0.2:4747"}}}
	core.Agents = []nomadlike.Member{
		{Name: "two", Addr: "127.0.0.2:4748", Role: "client", Status: "failed", Tags: map[string]string{
			"id": "s2", "zone": "z"}},
		{Name: "one", Addr: "127.0.0.1:4748", Role: "server", Status: "alive", Tags: map[string]string{
			"id": "s1", "version": "9.9"}}}
	core.Console = func(*instances.Instance, int) ([]byte, error) { return []byte("line 1\nline 2\n"), nil }
	c := &testCloud{t: t, core: core, logger: hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard})}
	propose(t, identities.TokenKeyRotate, core, nomadlike.RotateTokenKeys(nil, now(), time.Hour))
	propose(t, instances.FlavorCreate, core, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "1", Name: "m1.tiny", VCPUs: 1, MemoryMiB: 128, RootGiB: 1, Public: true}})
	server := httptest.NewServer(c.handler(options...))
	t.Cleanup(server.Close)
	t.Cleanup(server.CloseClientConnections) // event streams do not end by themselves
	c.url = server.URL
	t.Setenv("KILONOVA_ADDR", c.url)
	return c
}

func now() structs.Time { return structs.TimeOf(time.Now()) }

// clearEnvironment hides the developer's clouds.
func clearEnvironment(t *testing.T) {
	t.Helper()
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "OS_") ||
			strings.HasPrefix(name, "KILONOVA_") && name != fsmtest.RecordVariable {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Chdir(t.TempDir())
}

func propose[Req, Res any](t *testing.T, command fsm.Command[Req, Res], core *coretest.Core, request *Req) {
	t.Helper()
	_, err := command.Propose(context.Background(), core, request)
	require.NoError(t, err)
}

func (c *testCloud) handler(changes ...func(*compute.Options)) http.Handler {
	auth := token.NewAuthenticator(c.core, nil)
	net := network.New(c.core, network.Options{})
	images := image.New(c.core, image.Options{MaxSize: 17<<20 - 1})
	storage := volume.New(c.core, volume.Options{Images: compute.ClusterImages(images)})
	options := compute.Options{Consoles: compute.Consoles{BuiltIn: true}, Images: compute.ClusterImages(images)}
	for _, change := range changes {
		change(&options)
	}
	computing := compute.New(c.core, options,
		compute.ClusterVolumes(c.core, storage, compute.ClusterNetworks(c.core, net, compute.Services{})))
	services := append(computeapi.Services(computing),
		native.BootstrapService("bootstrap secret"), native.MonitorService(c.logger))
	services = append(services, networkapi.Services(net)...)
	services = append(services,
		identityapi.Services(c.core, auth, identity.Options{TokenTTL: time.Hour, Endpoints: []identity.Endpoint{
			identity.Compute, identity.Identity, identity.Image, identity.Network, identity.VolumeV3},
			Passwords: identity.NewPasswords(bcrypt.MinCost, 0, 0)})...)
	services = append(services, volumeapi.Services(storage)...)
	c.jobs = job.New(c.core, job.Options{Compute: computing, Network: net, Tokens: auth})
	c.hosts = maintenance.New(c.core, computing, maintenance.Settings{Mode: "off", Threshold: 20, MaxMoves: 5})
	services = append(services, imageapi.Services(images)...)
	services = append(services, native.Services(native.Options{Auth: auth, Version: "9.9", Compute: computing,
		Jobs: c.jobs, Maintenance: c.hosts})...)
	handler, err := httpapi.NewHandler(c.core, services, httpapi.Options{Auth: auth})
	require.NoError(c.t, err)
	c.uiDir = c.t.TempDir()
	handler = ui.New(ui.Options{API: handler, Tokens: auth, Codes: auth, SessionTTL: 12 * time.Hour, Logger: c.logger,
		Dir: c.uiDir}, handler)
	return console.Handler(echoingGuests{c.core}, console.Options{MaxPerServer: 10, MaxPerProject: 10,
		Logger: c.logger}, handler)
}

// login creates the administrator and sets the environment for commands. The hash of the password
// is cheap, because each command logs in.
func (c *testCloud) login() {
	c.t.Helper()
	request, err := bootstrap.Request(bootstrap.Options{AdminPassword: "secret", BcryptCost: bcrypt.MinCost,
		Now: now()})
	require.NoError(c.t, err)
	propose(c.t, identities.IdentityUpsert, c.core, request)
	c.admin = request
	for _, v := range openrcOf(api.Administrator{UserName: "admin", ProjectName: "admin", DomainName: "Default",
		Password: "secret", AuthURL: c.url + "/identity/v3",
		Region: "RegionOne"}, "") {
		c.t.Setenv(v[0], v[1])
	}
}

// switchProject creates a project and makes the administrator use it.
func (c *testCloud) switchProject(name string) {
	c.t.Helper()
	project, grant := c.admin.Projects[0], c.admin.Grants[0]
	project.ID, project.Name = structs.ProjectID(name), name
	grant.ProjectID = project.ID
	propose(c.t, identities.IdentityUpsert, c.core, &identities.IdentityUpsertRequest{
		Projects: []identities.Project{project}, Grants: []identities.Grant{grant}})
	c.t.Setenv("OS_PROJECT_NAME", name)
}

// work completes the steps of operations until the test ends.
func (c *testCloud) work() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	sub, _ := c.core.Changes().Subscribe(c.core.Stale().Index())
	go func() {
		defer close(done)
		for {
			if _, _, err := sub.Next(ctx); err != nil {
				return
			}
			c.core.Drive(c.step)
			if c.alsoWork != nil {
				c.alsoWork()
			}
		}
	}()
	c.t.Cleanup(func() { cancel(); <-done })
}

// step performs a host's step and returns its error text. It reads c.fail each time, because a call of Drive
// can last beyond a change of it.
func (c *testCloud) step(o *instances.Operation) string {
	if c.alsoWork != nil {
		c.alsoWork() // a host's step waits for the instance's volumes
	}
	c.mu.Lock()
	fail := c.fail
	c.mu.Unlock()
	if fail == nil {
		return ""
	}
	return fail(o)
}

func (c *testCloud) failWith(fail func(*instances.Operation) string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fail = fail
}

// upload creates an image.
func (c *testCloud) upload(name string) string {
	c.t.Helper()
	path := filepath.Join(c.t.TempDir(), "disk.img")
	require.NoError(c.t, os.WriteFile(path, make([]byte, 1<<20), 0o600))
	r := run(c.t, "image", "create", name, path, "-public", "-t", "{{.id}}")
	require.Equal(c.t, 0, r.code, r.err)
	return strings.TrimSpace(r.out)
}

// result is the output and the exit code of a command.
type result struct {
	code     int
	out, err string
}

func run(t *testing.T, args ...string) result { return runWith(t, context.Background(), "", args...) }

func runWith(_ *testing.T, ctx context.Context, stdin string, args ...string) result {
	var out, err safeBuffer
	code := Main(ctx, Env{In: strings.NewReader(stdin), Out: &out, Err: &err}, args)
	return result{code, out.String(), err.String()}
}

// safeBuffer can be read while a command writes to it.
type safeBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *safeBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *safeBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}
