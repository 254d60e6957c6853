package agent

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Files in a server's data directory that `kilonova identity bootstrap` reads.
const (
	BootstrapSecretFile = "bootstrap-secret"
	AddressFile         = "http-address" // the URL, and in a second line the path of the CA if it is the cluster's
)

func (a *agent) files() membership.Dir { return membership.Dir(a.config.DataDir) }

// checkExposure refuses a configuration that lets strangers in without saying so.
func (a *agent) checkExposure() error {
	c := a.config
	for _, file := range c.ReadableSecrets {
		a.logger.Warn("all users can read a file with a secret: run chmod o-r on it", "file", file)
	}
	if (c.TLS.RPC || c.TLS.Auto) && c.Server.Enabled && !c.TLS.VerifyHostID && !c.Dev {
		a.logger.Warn("a client's certificate without a host id is valid for every host: set tls.verify_host_id")
	}
	err := c.Unencrypted()
	if err != nil && c.Insecure {
		a.logger.Warn("insecure = true: listening beyond loopback without encryption", "risk", err)
		return nil
	}
	return err
}

// newMember gets the agent's certificate and gossip keys, before anything listens.
func (a *agent) newMember(ctx context.Context) (err error) {
	c := a.config
	if err := a.checkExposure(); err != nil {
		return err
	}
	if err := a.chooseDevPassword(); err != nil {
		return err
	}
	cfg := membership.Config{Dir: a.files(), Region: c.Region, Server: c.RunsServer(), Auto: c.TLS.Auto,
		Lifetime: c.TLS.CertTTL, Names: c.CertificateNames(), Renewed: a.reloadRenewed, GossipKey: c.Gossip.Key,
		Logger: a.logger.Named("membership")}
	switch {
	case c.TLS.RPC:
		err = a.useCertifiedHostID(c.TLS.CertFile)
	case !c.TLS.Auto:
	case c.Only == config.ClientRole:
		if !cfg.Dir.HasCA() {
			err = fmt.Errorf("%s is missing (want the server process of this agent started first)", cfg.Dir.CA())
		}
	case cfg.Dir.HasCA():
		a.warnOfForeignToken()
		err = a.certifyRemoteHosts(ctx, cfg)
	case c.JoinToken != "":
		err = a.joinWithToken(ctx, cfg)
	case c.Founds():
		a.logger.Info("creating the CA of a new cluster", "file", cfg.Dir.CA())
		err = membership.Found(cfg.Dir)
	default:
		err = fmt.Errorf("%s is missing (want -join with a token of `kilonova join-token create`)", cfg.Dir.CA())
	}
	if err == nil {
		a.member, err = membership.New(cfg)
	}
	return err
}

// warnOfForeignToken explains why an agent does not join the cluster of its token. That is no error,
// because a configuration can keep its token while the CA is replaced.
func (a *agent) warnOfForeignToken() {
	if token, err := membership.ParseToken(a.config.JoinToken); err == nil && a.files().HasOtherCA(token) {
		a.logger.Warn("ignoring the join token, because this agent belongs to a cluster with another CA: to join "+
			"the token's cluster, a server needs an empty data directory, a client one without pki",
			"data_dir", a.config.DataDir)
	}
}

// certifyRemoteHosts joins again, with the same key, unless the certificate names exactly the hosts of
// client.hosts. One too many would lock out all of them when it is deleted.
func (a *agent) certifyRemoteHosts(ctx context.Context, cfg membership.Config) error {
	if cfg.Server || len(a.config.Client.Hosts) == 0 {
		return nil
	}
	local, err := a.localHosts()
	if err != nil {
		return err
	}
	cert, err := ca.ReadCertificate(cfg.Dir.Cert())
	if err != nil {
		return err
	}
	certified := rpc.IdentityOf(cert).Hosts
	isNew := func(h localHost) bool { return !slices.Contains(certified, h.id) }
	if len(certified) == len(local) && !slices.ContainsFunc(local, isNew) {
		return nil
	}
	if token, err := membership.ParseToken(a.config.JoinToken); err != nil || cfg.Dir.HasOtherCA(token) {
		return errors.New("client.hosts has changed, and the certificate must name these hosts (want one start " +
			"with a join_token of `kilonova join-token create`)")
	}
	if err := a.joinWithToken(ctx, cfg); err != nil {
		return fmt.Errorf("client.hosts has changed: %w", err)
	}
	return nil
}

// Join gets the credentials for the join token of c and stores them, without starting an agent. It
// retries until ctx ends.
func Join(ctx context.Context, c *config.Config) error {
	a := newAgent(c, nil, io.Discard)
	if err := secretfile.MakeDir(c.DataDir); err != nil {
		return err
	}
	if err := a.lockDataDir(); err != nil {
		return err
	}
	defer a.unlockDataDir()
	return a.newMember(ctx)
}

func (a *agent) joinWithToken(ctx context.Context, cfg membership.Config) error {
	token, err := membership.ParseToken(a.config.JoinToken)
	if err != nil {
		return err
	}
	if token.HostID != "" {
		if err := a.useHostID(token.HostID, "the join token"); err != nil {
			return err
		}
	}
	local, err := a.localHosts()
	if err != nil {
		return err
	}
	var hosts []admission.Host
	for _, h := range local {
		hosts = append(hosts, admission.Host{ID: h.id, Name: h.name})
	}
	return membership.Join(ctx, cfg, token, hosts)
}

// useCertifiedHostID takes the host's id from an operator's certificate.
func (a *agent) useCertifiedHostID(file string) error {
	cert, err := ca.ReadCertificate(file)
	if err != nil {
		return err
	}
	if ids := rpc.IdentityOf(cert).Hosts; len(ids) == 1 {
		return a.useHostID(ids[0], file)
	}
	return nil
}

// useHostID gives a new host the id that source names. It fails if the host has another one.
func (a *agent) useHostID(id structs.HostID, source string) error {
	c, file := a.config.Client, a.hostIDFile()
	if !a.config.RunsClient() || c.SimulatedHosts > 1 || len(c.Hosts) > 0 || a.hosts != nil {
		return nil
	}
	if c.SimulatedHosts == 1 {
		file = filepath.Join(c.StateDir, "hosts", a.config.Name+"-1")
	}
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return secretfile.Install(file, []byte(id+"\n"))
	}
	if own := strings.TrimSpace(string(text)); err == nil && own != string(id) {
		return fmt.Errorf("%s is for host %s, but %s has the id %s (remove that file if its host never registered)",
			source, id, file, own)
	}
	return err
}

// httpsFiles returns t with the cluster's own files where the operator has named none.
func (a *agent) httpsFiles(t config.TLS) config.TLS {
	if t.CertFile == "" {
		t.CertFile, t.KeyFile = a.files().Cert(), a.files().Key()
	}
	t.VerifyHTTPSClient = a.config.TLS.VerifyHTTPSClient
	return t
}

// firstToExpire returns the file of the HTTPS certificate that the metric and the warnings are about.
func firstToExpire(t config.TLS) string {
	public, err := ca.ReadCertificate(t.PublicCertFile)
	if err != nil { // the setting is empty: loadTLS has refused a bad file
		return t.CertFile
	}
	usual, err := ca.ReadCertificate(t.CertFile)
	if err == nil && usual.NotAfter.Before(public.NotAfter) {
		return t.CertFile
	}
	return t.PublicCertFile
}

// loadHTTPSCertificates reads the files for new connections. The caller holds certMu.
func (a *agent) loadHTTPSCertificates(t config.TLS) error {
	if a.http == nil || !a.config.TLS.HTTP {
		return nil
	}
	f := a.httpsFiles(t)
	if err := a.http.loadTLS(f); err != nil {
		return err
	}
	return a.member.Watch(membership.CertHTTP, firstToExpire(f))
}

// loadRPCCertificate reads the files for new connections. The caller holds certMu.
func (a *agent) loadRPCCertificate(t config.TLS) error {
	if a.tls == nil {
		return nil
	}
	f := a.tlsFiles(t)
	if err := a.tls.Reload(f); err != nil {
		return err
	}
	return errors.Join(a.member.Watch(membership.CertRPC, f.Cert), a.member.Watch(membership.CertCA, f.CA))
}

// useCertificates loads the certificates of t, and keeps t for reloadRenewed.
func (a *agent) useCertificates(t config.TLS) error {
	a.certMu.Lock()
	defer a.certMu.Unlock()
	if err := a.loadHTTPSCertificates(t); err != nil {
		return err
	}
	if err := a.loadRPCCertificate(t); err != nil {
		return err
	}
	a.certs = t
	return nil
}

// reloadRenewed loads the certificate for RPC even if an operator's file for HTTPS is broken. Otherwise the server
// would drop out of the cluster when the old one expires.
func (a *agent) reloadRenewed() error {
	a.certMu.Lock()
	defer a.certMu.Unlock()
	return errors.Join(a.loadRPCCertificate(a.certs), a.loadHTTPSCertificates(a.certs))
}

// bootstrapSecret returns the secret that creates the first administrator through this server.
func (a *agent) bootstrapSecret() (string, error) {
	address := filepath.Join(a.config.DataDir, AddressFile)
	lines := a.httpURL() + "\n"
	if a.config.TLS.HTTP && a.config.TLS.CertFile == "" {
		lines += a.files().CA() + "\n"
	}
	if old, _ := os.ReadFile(address); string(old) != lines {
		if err := secretfile.Install(address, []byte(lines)); secretfile.DiskFull(err) {
			a.logger.Warn("cannot record the address of this server", "error", err)
		} else if err != nil {
			return "", err
		}
	}
	path := filepath.Join(a.config.DataDir, BootstrapSecretFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		text = []byte(rand.Text() + "\n")
		err = secretfile.Install(path, text)
	}
	return strings.TrimSpace(string(text)), err
}

// withMetricsToken serves the metrics to requests with the bearer token, without the Identity
// service, which needs a leader. All other requests go to next, also those that name a region.
func withMetricsToken(token string, metrics, next http.Handler) http.Handler {
	if token == "" || metrics == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		forMetrics := strings.HasPrefix(r.URL.Path+"/", "/v1/metrics/")
		if r.Method == http.MethodGet && forMetrics && !r.URL.Query().Has("region") &&
			subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+token)) == 1 {
			metrics.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}
