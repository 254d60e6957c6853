package agent

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/hashicorp/cli"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// startSecure starts a development agent with a CA. Leases do not end during a test.
func startSecure(t *testing.T, tlsLines string) *rigged {
	return startAgent(t, "server { lease_ttl = \"1h\" }\ntls {\n auto = true\n"+tlsLines+"\n}\n")
}

func (r *rigged) token(server bool, host structs.HostID, ttl time.Duration) *membership.Token {
	_, text, err := r.member.CreateToken(r.Context(), server, host, ttl)
	require.NoError(r, err)
	t, err := membership.ParseToken(text)
	require.NoError(r, err)
	return t
}

// machine has the files of a client, and makes the calls that a test chooses.
type machine struct {
	admission.Host
	r    *rigged
	dir  membership.Dir
	tls  *rpc.TLS
	pool *rpc.Pool
}

func (r *rigged) machine(id structs.HostID, name string) *machine {
	return &machine{r: r, dir: membership.Dir(r.TempDir()), Host: admission.Host{ID: id, Name: name}}
}

func newHostID() structs.HostID { return structs.HostID(uuid.NewV4().String()) }

func (m *machine) join(t *membership.Token) error {
	ctx, cancel := context.WithTimeout(m.r.Context(), testwait.Timeout)
	defer cancel()
	cfg := membership.Config{Dir: m.dir, Region: "RegionOne", Server: t.Server, Logger: hclog.NewNullLogger()}
	err := membership.Join(ctx, cfg, t, []admission.Host{m.Host})
	if err == nil {
		m.connect(m.dir.Cert(), m.dir.Key())
	}
	return err
}

func (m *machine) connect(cert, key string) {
	var err error
	m.tls, err = rpc.NewTLS(rpc.TLSFiles{CA: m.r.files().CA(), Cert: cert, Key: key})
	require.NoError(m.r, err)
	m.pool = rpc.NewPool(m.tls)
	m.r.Cleanup(m.pool.Close)
}

// joined returns a machine that has joined and registered.
func (r *rigged) joined(name string) *machine {
	m := r.machine(newHostID(), name)
	require.NoError(r, m.join(r.token(false, "", time.Hour)))
	require.NoError(r, m.register(""))
	return m
}

func (m *machine) register(addr string) error {
	return m.call("Host.Register", &instances.HostRegisterRequest{
		Host: instances.Host{ID: m.ID, Name: m.Name, RPCAddr: addr, Format: fsm.FormatCurrent}})
}

// streamed marks the first value of a stream.
type streamed struct{ req any }

func (m *machine) call(method string, req any) error {
	ctx, cancel := context.WithTimeout(m.r.Context(), testwait.Timeout)
	defer cancel()
	s, ok := req.(streamed)
	if !ok {
		_, err := rpc.Call[struct{}](ctx, m.pool, m.r.rpcAddr, method, req)
		return err
	}
	st, err := m.pool.OpenStream(ctx, m.r.rpcAddr, method)
	require.NoError(m.r, err)
	defer st.Close()
	require.NoError(m.r, st.Send(s.req))
	return st.Recv(&struct{}{})
}

// requestsAs returns a request in the name of h for each method whose request only has to name the
// caller's host.
func requestsAs(h *instances.Host) map[string]any {
	id, epoch := h.ID, h.Epoch
	session := networks.HostSession{HostID: id, Epoch: epoch}
	return map[string]any{
		"Host.Register":       &instances.HostRegisterRequest{Host: *h},
		"Host.Heartbeat":      &instances.HostHeartbeatRequest{Beats: []instances.HostBeat{{HostID: id, Epoch: epoch}}},
		"Host.Leave":          &instances.HostLeaveRequest{HostID: id, Epoch: epoch},
		"Host.Peers":          &instances.HostPeersRequest{HostID: id},
		"Host.Report":         &instances.OperationReportRequest{HostID: id, Epoch: epoch},
		"Host.Sync":           &instances.InstanceSyncRequest{HostID: id, Epoch: epoch},
		"Host.Reconcile":      &instances.HostReconcileRequest{HostID: id, Epoch: epoch},
		"Host.Watch":          streamed{&instances.HostWatchRequest{HostID: id, Epoch: epoch}},
		"Blob.Fetched":        &blobstream.BlobFetchedRequest{HostID: id, Epoch: epoch, SHA512: "a"},
		"Guest.Get":           &instances.GuestRequest{HostSession: session},
		"Guest.SetPassword":   &instances.GuestPasswordRequest{HostSession: session},
		"Guest.Program":       &instances.GuestRequest{HostSession: session},
		"Guest.SetResult":     &instances.GuestResultRequest{HostSession: session},
		"Guest.Health":        &commands.HealthRequest{HostID: id, Epoch: epoch},
		"Network.Report":      &networks.ReportPortsRequest{HostSession: session},
		"Network.Bind":        &instances.BindPortsRequest{HostSession: session},
		"Network.Watch":       streamed{&networks.WatchRequest{HostSession: session}},
		"Volume.Report":       &volumes.ReportRequest{HostSession: volumes.HostSession(session)},
		"Volume.Watch":        streamed{new(volumes.HostSession(session))},
		"Volume.Layout":       &volumes.LayoutRequest{HostID: session.HostID},
		"Volume.ChangeCopies": &volumes.CopyChangeRequest{HostID: session.HostID},
		"Volume.Address":      &volumes.AddressRequest{HostID: session.HostID},
		backups.MethodPlan:    &backups.Request{HostID: id},
		backups.MethodHas:     &backups.Request{HostID: id},
		backups.MethodPut:     &backups.Request{HostID: id},
		backups.MethodGet:     &backups.Request{HostID: id},
		backups.MethodCheck:   &backups.Request{HostID: id},
		backups.MethodKept:    &backups.KeptRequest{HostID: id},
		backups.MethodCommit:  streamed{&backups.Request{HostID: id}},
	}
}

// attacks returns a request for the data of the agent's own host for each method that hosts can call.
func (m *machine) attacks() map[string]any {
	var img *images.Image
	for img = range images.Images(m.r.server.Stale()) {
	}
	victim := instances.HostByName(m.r.server.Stale(), m.r.config.Name)
	key, err := ca.NewKey()
	require.NoError(m.r, err)
	csr, err := ca.NewCSR(key)
	require.NoError(m.r, err)
	disks := &instances.DisksRequest{HostID: victim.ID, InstanceID: "i", MigrationID: "m"}
	all := requestsAs(victim)
	all["Blob.Read"] = streamed{&blobstream.BlobRequest{SHA512: img.SHA512}}
	all["Client.ReadImage"] = all["Blob.Read"]
	all["Blob.Write"] = streamed{&blobstream.BlobWriteRequest{HostID: m.ID, Epoch: m.record().Epoch, ImageID: img.ID}}
	all["Client.Disks"] = streamed{disks}
	all["Client.Volume"] = streamed{&volumes.PeerRequest{From: victim.ID, To: victim.ID, Store: "fake"}}
	all["Volume.Connect"] = &volumes.ExternalConnectRequest{HostSession: volumes.HostSession{HostID: m.ID}, ID: "disk"}
	all["Host.CheckPeer"] = &admission.PeerRequest{Disks: disks}
	all["Member.CertifyMigration"] = map[string]any{"h": victim.ID, "n": []string{"192.0.2.1"}, "l": csr, "q": csr}
	all["Member.Sync"] = map[string][]byte{"csr": csr}
	return all
}

func (m *machine) record() *instances.Host { return instances.GetHost(m.r.server.Stale(), m.ID) }

func requireForbidden(t *testing.T, err error, what string) {
	t.Helper()
	require.True(t, structs.IsKind(err, structs.KindForbidden), "%s: %v", what, err)
}

func TestEveryMethodRefusesTheWrongHost(t *testing.T) {
	t.Parallel()
	r := startSecure(t, "")
	m := r.joined("attacker")
	attacks := m.attacks()
	for _, method := range r.rpc.Methods(rpc.AnyAgent) {
		require.NotNil(t, attacks[method], "add %s to requestsAs or attacks", method)
		err := m.call(method, attacks[method])
		requireForbidden(t, err, method)
		require.NotContains(t, err.Error(), "only be called by servers", "%s needs a rule", method)
	}
	for _, method := range r.rpc.Methods(rpc.ServerOnly) {
		requireForbidden(t, m.call(method, &structs.Ack{}), method)
	}
	for method, req := range requestsAs(m.record()) {
		require.False(t, structs.IsKind(m.call(method, req), structs.KindForbidden), "%s for its own host", method)
	}
	requireForbidden(t, m.call("Host.Report", &instances.OperationReportRequest{}), "the leader's report")
	requireForbidden(t, m.call("Host.Heartbeat", &instances.HostHeartbeatRequest{
		Beats: []instances.HostBeat{{HostID: m.ID}, {HostID: "other"}}}), "a second beat")
	m.Name = "other"
	requireForbidden(t, m.register(""), "another name")
}

func TestDeletedHostIsLockedOut(t *testing.T) {
	t.Parallel()
	r := startSecure(t, "")
	m := r.joined("gone")
	requests := m.attacks()
	maps.Copy(requests, requestsAs(m.record()))
	_, err := commands.HostStatus.Propose(t.Context(), r.server, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: m.ID, Epoch: m.record().Epoch, Status: instances.HostDown}}})
	require.NoError(t, err)
	_, err = commands.HostDelete.Propose(t.Context(), r.server, &instances.HostDeleteRequest{HostID: m.ID})
	require.NoError(t, err)
	for method, req := range requests { // on the connection that it had before
		require.ErrorContains(t, m.call(method, req), "locked out", method)
	}
	require.ErrorContains(t, m.join(r.token(false, "", time.Hour)), "locked out")
	r.joined("gone") // the name is free
}

func TestJoinTokenLimits(t *testing.T) {
	t.Parallel()
	r := startSecure(t, "")
	own, victim, good := r.host(), r.joined("victim"), r.token(false, "", time.Hour)
	require.NoFileExists(t, victim.dir.CAKey())
	guessed, promoted := *good, *good
	guessed.Secret, promoted.Server = "guess", true
	m := r.machine(newHostID(), "new")
	require.ErrorContains(t, m.join(&guessed), "unknown, expired")
	require.ErrorContains(t, m.join(r.token(false, "", -time.Second)), "unknown, expired")
	require.ErrorContains(t, m.join(&promoted), "another role")
	require.ErrorContains(t, m.join(r.token(false, victim.ID, time.Hour)), "only for host")
	for _, h := range []admission.Host{victim.Host, {ID: victim.ID, Name: "new"}, {ID: newHostID(), Name: "victim"},
		{ID: own.ID, Name: own.Name}} {
		require.ErrorContains(t, r.machine(h.ID, h.Name).join(good), "belongs to an existing host")
	}

	require.NoError(t, m.join(good))
	require.NoError(t, m.join(good), "after a lost answer")
	require.ErrorContains(t, r.machine(m.ID, m.Name).join(good), "another key")
	_, err := admission.TokenRevoke.Propose(t.Context(), r.server, &admission.TokenRevokeRequest{ID: good.ID})
	require.NoError(t, err)
	require.ErrorContains(t, r.machine(newHostID(), "late").join(good), "revoked")
	require.ErrorContains(t, m.register(""), "locked out", "it had not registered")

	once, successor := r.token(false, victim.ID, time.Hour), r.machine(victim.ID, victim.Name)
	require.NoError(t, successor.join(once))
	require.NoError(t, successor.register(""))
	require.ErrorContains(t, victim.register(""), "another key")
	require.ErrorContains(t, victim.join(once), "used up")
}

// The token goes to no agent that is not a server of the pinned CA, and a request for one host goes
// to no other one.
func TestCallersVerifyTheCallee(t *testing.T) {
	t.Parallel()
	r := startSecure(t, "")
	impostor, victim := r.joined("impostor"), r.joined("victim")
	s, err := rpc.NewServer("127.0.0.1:0", impostor.tls, hclog.NewNullLogger())
	require.NoError(t, err)
	t.Cleanup(s.Close)
	answer := func(context.Context, *structs.Ack) (*structs.Ack, error) { return &structs.Ack{}, nil }
	rpc.HandleJoin(s, answer)
	rpc.Handle(s, "Client.HostPower", rpc.ServerOnly, answer)
	go s.Serve()
	addr := s.Addr().String()

	for addr, pin := range map[string]string{addr: r.token(false, "", time.Hour).Pin, r.rpcAddr: "another CA"} {
		_, err = rpc.Join[structs.Ack](t.Context(), addr, pin, &structs.Ack{})
		require.ErrorContains(t, err, "not a server of the cluster that issued the token")
	}
	require.NoError(t, impostor.register(addr))
	require.NoError(t, victim.register(addr))
	require.NoError(t, r.server.HostPower(t.Context(), impostor.ID, "reboot"))
	require.ErrorContains(t, r.server.HostPower(t.Context(), victim.ID, "reboot"), "not valid for host")
}

func TestStrangersCannotPropose(t *testing.T) {
	t.Parallel()
	r := startSecure(t, "")
	plain, anonymous := rpc.NewPool(nil), rpc.NewPool(nil)
	anonymous.SetDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		return (&tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}).DialContext(ctx, "tcp", addr)
	})
	for _, pool := range []*rpc.Pool{plain, anonymous} {
		t.Cleanup(pool.Close)
		err := (&machine{r: r, pool: pool}).call("Raft.Propose", &structs.ProposeRequest{Type: 9999})
		require.ErrorContains(t, err, "cannot reach")
	}
}

// operatorCertificate issues a certificate as `kilonova tls cert create` does, and returns its files.
func (r *rigged) operatorCertificate(role ca.Role, hosts ...*url.URL) (cert, key string) {
	read := func(path string) []byte {
		text, err := os.ReadFile(path)
		require.NoError(r, err)
		return text
	}
	authority, err := ca.Load(ca.Pair{Certificate: read(r.files().CA()), Key: read(r.files().CAKey())})
	require.NoError(r, err)
	pair, err := authority.Issue(ca.Request{Roles: []ca.Role{role}, Region: "RegionOne", URIs: hosts,
		Lifetime: time.Hour})
	require.NoError(r, err)
	cert, key = filepath.Join(r.TempDir(), "cert"), filepath.Join(r.TempDir(), "key")
	require.NoError(r, os.WriteFile(cert, pair.Certificate, 0o600))
	require.NoError(r, os.WriteFile(key, pair.Key, 0o600))
	return cert, key
}

func TestOperatorCertificates(t *testing.T) {
	t.Parallel()
	for _, verify := range []bool{false, true} {
		r := startSecure(t, fmt.Sprint("verify_host_id = ", verify))
		m := r.machine(newHostID(), "own")
		m.connect(r.operatorCertificate(ca.Client))
		require.Equal(t, verify, m.register("") != nil, "without a host id")
		m.connect(r.operatorCertificate(ca.CLI))
		requireForbidden(t, m.register(""), "for the command line")
		m.connect(r.operatorCertificate(ca.Client, rpc.HostURI(newHostID())))
		requireForbidden(t, m.register(""), "for another host")
		m.connect(r.operatorCertificate(ca.Client, rpc.HostURI(m.ID)))
		require.NoError(t, m.register(""))
	}
}

// prepare does what an agent does before it listens.
func prepare(t *testing.T, dir, flags string, settings ...string) (*agent, string, error) {
	set, f := config.NewFlagSet()
	file := configtest.WriteFile(t, t.TempDir(), "a.hcl",
		"advertise {\n http = \"192.0.2.1\"\n rpc = \"192.0.2.1\"\n serf = \"192.0.2.1\"\n}\n"+
			strings.Join(settings, "\n"))
	require.NoError(t, set.Parse(append(strings.Fields(flags), "-data-dir", dir, "-config", file)))
	conf, err := config.Load(*f)
	require.NoError(t, err)
	log := &journal{}
	a := newAgent(conf, cli.NewMockUi(), log)
	err = a.newMember(t.Context())
	return a, log.take(), err
}

func TestNoExposureWithoutTLS(t *testing.T) {
	t.Parallel()
	const first = "-server -bootstrap-expect 1"
	old := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(old, "server", "raft"), 0o700))
	for _, flags := range []string{first, "-client -retry-join a", "-server -bootstrap-expect 3 -retry-join a"} {
		_, _, err := prepare(t, old, flags)
		require.ErrorContains(t, err, "without TLS", flags)
		_, log, err := prepare(t, old, flags+" -insecure")
		require.NoError(t, err)
		require.Contains(t, log, "[WARN]  kilonova: insecure = true")
		_, log, err = prepare(t, old, flags+" -bind 127.0.0.1")
		require.NoError(t, err)
		require.Empty(t, log)
	}
	a, _, err := prepare(t, t.TempDir(), first)
	require.NoError(t, err)
	require.True(t, a.config.TLS.Auto && a.config.TLS.HTTP && a.config.TLS.VerifyHostID)
	require.Len(t, a.member.GossipKey(), 32)
}

func TestNoExposureOfHTTPAndGossip(t *testing.T) {
	t.Parallel()
	const first = "-server -bootstrap-expect 1"
	dev, _, err := prepare(t, t.TempDir(), "-dev -driver fake -tls -bind 0.0.0.0")
	require.NoError(t, err)
	files := dev.config.TLS
	own := func(http bool) string {
		return fmt.Sprintf("tls {\n rpc = true\n http = %t\n ca_file = %q\n cert_file = %q\n key_file = %q\n}", http,
			files.CAFile, files.CertFile, files.KeyFile)
	}
	key := fmt.Sprintf("server { encrypt = %q }", dev.config.Gossip.Encrypt)
	for _, c := range []struct{ settings, refusal string }{
		{own(false) + "\n" + key, "HTTP on 0.0.0.0:4746"},
		{own(true), "gossip on 0.0.0.0:4748"},
		{"tls { http = false }", "HTTP on 0.0.0.0:4746"},
	} {
		_, _, err := prepare(t, t.TempDir(), first, c.settings)
		require.ErrorContains(t, err, c.refusal)
		_, log, err := prepare(t, t.TempDir(), first+" -insecure", c.settings)
		require.NoError(t, err)
		require.Contains(t, log, c.refusal)
	}
	_, _, err = prepare(t, t.TempDir(), first, own(true), key)
	require.NoError(t, err)
	_, _, err = prepare(t, t.TempDir(), first, own(false), key, `addresses { http = "127.0.0.1" }`)
	require.NoError(t, err, "a proxy on this machine ends TLS")
	a, _, err := prepare(t, t.TempDir(), first+" -bind 127.0.0.1", `addresses { http = "0.0.0.0" }`)
	require.NoError(t, err)
	require.True(t, a.config.TLS.HTTP, "a new cluster encrypts HTTP by itself")
}

func TestDevBeyondLoopback(t *testing.T) {
	t.Parallel()
	start := func(dir, flags string) (*agent, error) {
		a, _, err := prepare(t, dir, "-dev -driver fake "+flags)
		return a, err
	}
	dir := t.TempDir()
	exposed, err := start(dir, "-bind 0.0.0.0")
	require.NoError(t, err)
	require.True(t, exposed.config.TLS.HTTP)
	require.Len(t, exposed.password, 26)
	again, err := start(dir, "")
	require.NoError(t, err)
	require.Equal(t, exposed.password, again.password)
	plain, err := start(t.TempDir(), "-bind 0.0.0.0 -insecure")
	require.NoError(t, err)
	require.NotContains(t, []string{devPassword, exposed.password}, plain.password)

	dir = t.TempDir()
	local, err := start(dir, "")
	require.NoError(t, err)
	require.Equal(t, devPassword, local.password)
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "server", "raft"), 0o700))
	_, err = start(dir, "-bind 0.0.0.0")
	require.ErrorContains(t, err, "the password that the manual names")
}

func TestWarnsOfAnotherClustersToken(t *testing.T) {
	t.Parallel()
	_, token, err := startSecure(t, "").member.CreateToken(t.Context(), true, "", time.Hour)
	require.NoError(t, err)
	for first, warns := range map[string]bool{"-server -bootstrap-expect 1": true, "-join " + token: false} {
		dir := t.TempDir()
		_, _, err := prepare(t, dir, first)
		require.NoError(t, err)
		_, log, err := prepare(t, dir, "-join "+token)
		require.NoError(t, err)
		require.Equal(t, warns, strings.Contains(log, "ignoring the join token"))
	}
}

func TestDamagedKeysAreNamed(t *testing.T) {
	t.Parallel()
	for _, file := range []func(membership.Dir) string{membership.Dir.CA, membership.Dir.CAKey, membership.Dir.Key} {
		a, _, err := prepare(t, t.TempDir(), "-server -bootstrap-expect 1")
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file(a.files()), []byte("damaged"), 0o600))
		_, _, err = prepare(t, a.config.DataDir, "-server")
		require.ErrorContains(t, err, file(a.files()))
	}
}

func TestMetricsToken(t *testing.T) {
	t.Parallel()
	r := startAgent(t, "tls { auto = true }\ntelemetry { token = \"lasting\" }\n")
	get := func(path, token string) *httptest.ResponseRecorder {
		w, req := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil)
		req.RemoteAddr = "127.0.0.1:5" // users of the server's machine need a token, too
		req.Header.Set("Authorization", "Bearer "+token)
		r.http.srv.Handler.ServeHTTP(w, req)
		return w
	}
	require.Contains(t, get("/v1/metrics", "lasting").Body.String(),
		`kilonova_certificate_expiry_timestamp_seconds{certificate="ca"`)
	require.Equal(t, http.StatusOK, get("/v1/metrics/targets", "lasting").Code)
	require.Equal(t, http.StatusUnauthorized, get("/v1/metrics/hosts/any", "guess").Code)
	require.Equal(t, http.StatusUnauthorized, get("/v1/metrics", "guess").Code)
	require.Equal(t, http.StatusUnauthorized, get("/v1/metrics?region=west", "lasting").Code)
	require.Equal(t, http.StatusUnauthorized, get("/v1/membership/tokens", "lasting").Code)
}

func TestWarnsOfReadableSecrets(t *testing.T) {
	t.Parallel()
	file := configtest.WriteFile(t, t.TempDir(), "b.hcl", `telemetry { token = "secret" }`)
	for mode, warns := range map[os.FileMode]bool{0o644: true, 0o640: false} {
		require.NoError(t, os.Chmod(file, mode))
		_, log, err := prepare(t, t.TempDir(), "-server -bootstrap-expect 1 -config "+file)
		require.NoError(t, err)
		require.Equal(t, warns, strings.Contains(log, file))
	}
}
