package agent

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/kilonova-cloud/kilonova/command/agent/apis"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/jobfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/aws/ec2"
	s3api "github.com/kilonova-cloud/kilonova/server/aws/s3/api"
	"github.com/kilonova-cloud/kilonova/server/compute"
	computeapi "github.com/kilonova-cloud/kilonova/server/compute/api"
	"github.com/kilonova-cloud/kilonova/server/console"
	"github.com/kilonova-cloud/kilonova/server/external/keystone"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/httpapi/connlimit"
	"github.com/kilonova-cloud/kilonova/server/httpapi/metrics"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/metadata"
	"github.com/kilonova-cloud/kilonova/server/native"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/problem"
	"github.com/kilonova-cloud/kilonova/server/region"
	"github.com/kilonova-cloud/kilonova/version"
)

// listenHTTP opens the port early, because gossip announces its number. A pure client has no HTTP
// port.
func (a *agent) listenHTTP() error {
	if a.server == nil {
		return nil
	}
	l, err := net.Listen("tcp", a.config.HTTP.Bind)
	if err != nil {
		return fmt.Errorf("HTTP: %w", err)
	}
	a.http = &httpServer{listener: connlimit.New(l, a.connectionLimits()), errs: make(chan error, 1)}
	return nil
}

func (a *agent) httpURL() string {
	if a.http == nil {
		return ""
	}
	scheme := "http"
	if a.config.TLS.HTTP {
		scheme = "https"
	}
	return scheme + "://" + chosen(a.config.HTTP.Advertise, a.http.listener.Addr())
}

func (a *agent) serveHTTP(ctx context.Context) error {
	if a.http == nil {
		return nil
	}
	auth, identities, err := a.identityServices()
	if err != nil {
		return err
	}
	if external, ok := auth.(*keystone.Authenticator); ok {
		a.goRun(func() { // the agent starts even if Keystone is down
			if err := external.Check(ctx); err != nil && ctx.Err() == nil {
				a.logger.Warn("cannot validate tokens, check the identity block", "error", err)
			}
		})
	}
	if err := a.openAudit(); err != nil {
		return err
	}
	a.http.rates.Set(a.config.Server.API.RateLimits)
	services, api, err := a.handler(auth, identities)
	if err != nil {
		return err
	}
	a.link.Serve(api)
	handler := withIndex(&a.config.Server, api)
	if a.config.Server.API.XML {
		handler = httpapi.WithXML(computeapi.LegacyPrefix, handler)
	}
	handler = a.withDashboard(auth, httpapi.AllowOrigins(a.config.Server.API.AllowedOrigins, handler))
	if a.neutron != nil {
		handler = metadata.Handler(a.server, metadata.Options{Secret: a.config.Server.Network.MetadataSecret,
			VendorData: a.vendorData, AWSRegion: a.config.Server.AWSRegion,
			Logger: a.logger.Named("metadata")}, handler)
	}
	if c := a.config.Server.Consoles; c.BuiltIn {
		handler = console.Handler(a.server, console.Options{Origins: append([]string{c.PublicURL}, c.AllowedOrigins...),
			MaxPerInstance: c.MaxSessionsPerInstance, MaxPerServer: c.MaxSessionsPerServer, Tokens: auth,
			MaxPerProject: c.MaxSessionsPerProject, SPICELibrary: c.SPICEHTML5File,
			Logger: a.logger.Named("console")}, handler)
	}
	handler = httpapi.BehindProxies(a.config.Server.API.Proxies(), httpapi.SignedFirst(services, api, handler))
	var l net.Listener = a.http.listener
	if a.config.TLS.HTTP {
		l = tls.NewListener(l, &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: httpProtocols,
			GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return a.http.tls.Load(), nil }})
	}
	a.http.serve(l, handler, a.logger.Named("http"))
	return nil
}

var httpProtocols = []string{"http/1.1"}

// loadTLS reads the certificates, and the CA if clients need a certificate, for new connections.
// After an error it keeps the old ones.
func (h *httpServer) loadTLS(t config.TLS) error {
	cert, err := tls.LoadX509KeyPair(t.CertFile, t.KeyFile)
	if err != nil {
		return fmt.Errorf("HTTP: %w", err)
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: httpProtocols, Certificates: []tls.Certificate{cert}}
	if t.PublicCertFile != "" {
		public, err := tls.LoadX509KeyPair(t.PublicCertFile, t.PublicKeyFile)
		if err != nil {
			return fmt.Errorf("HTTP: %w", err)
		}
		// Clients that use an IP address send no name, so they keep the certificate that they trust.
		cfg.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if public.Leaf.VerifyHostname(hello.ServerName) == nil {
				return &public, nil
			}
			return &cert, nil
		}
	}
	if t.VerifyHTTPSClient {
		pem, err := os.ReadFile(t.CAFile)
		if err != nil {
			return fmt.Errorf("HTTP: %w", err)
		}
		cfg.ClientCAs, cfg.ClientAuth = x509.NewCertPool(), tls.RequireAndVerifyClientCert
		if !cfg.ClientCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("HTTP: no certificate in %s (want PEM)", t.CAFile)
		}
	}
	h.tls.Store(cfg)
	return nil
}

// computeOptions returns the options of the Compute API.
func computeOptions(s *config.Server) compute.Options {
	return compute.Options{ReclaimAfter: s.ReclaimInterval, OffloadAfter: s.ShelvedOffloadAfter,
		ResizeToSameHost: s.Scheduler.ResizeToSameHost, DefaultZone: s.Scheduler.DefaultZone,
		ImageLimits: s.Image.Limits(), Consoles: consoleSettings(s.Consoles),
		UsagePeriod: usagePeriod(s.Notifications), Legacy: s.Legacy, VPN: compute.VPN(s.VPN)}
}

func consoleSettings(c config.Consoles) compute.Consoles {
	return compute.Consoles{BuiltIn: c.BuiltIn, PublicURL: c.PublicURL, VNCURL: c.VNCURL, SPICEURL: c.SPICEURL,
		SPICEDirectURL: c.SPICEDirectURL, SerialURL: c.SerialURL, MKSURL: c.MKSURL, TokenTTL: c.TokenTTL,
		SessionTTL: c.SessionTTL}
}

// handler returns all services and their handler.
func (a *agent) handler(auth httpapi.Authenticator, identities *apis.Identity) ([]*httpapi.Service, http.Handler,
	error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), a.server.Collector(), a.member.Collector())
	registry.MustRegister(a.audit.Collector(), a.server.Duties())
	registry.MustRegister(a.connectionMetrics()...)
	if a.notifications != nil {
		registry.MustRegister(a.notifications.Collector())
	}
	counts, err := metrics.New(registry)
	if err != nil {
		return nil, nil, err
	}
	a.policy, err = newPolicyKeeper(a.config.Server.PolicyFile, a.config.Server.PolicyLenient, a.logger.Named("policy"))
	if err != nil {
		return nil, nil, err
	}
	var scrape http.Handler
	if a.config.Telemetry.Prometheus {
		scrape = native.WithHostMetrics(a.server, metrics.Handler(registry))
	}
	co := computeOptions(&a.config.Server)
	co.Tokens, co.PasswordWait = auth, 30*time.Second
	images := image.New(a.server, a.images)
	co.Images = compute.ClusterImages(images)
	if a.glance != nil {
		co.Images = a.glance.Images(a.server)
	}
	others, own := a.networkServices()
	others, storage := a.volumeServices(&co, others)
	co.Regions = region.Peers{Federation: a.regions}
	computing := compute.New(a.server, co, others)
	a.link.Compute = compute.LocalPeer{Service: computing, Policy: a.policy.live, Render: computeapi.Render,
		Audit: computeapi.Auditor(a.audit.Write)}
	a.problems = problem.New(a.server, problem.Options{LostObjects: a.objects.Load().Lost, Regions: a.regions.Survey,
		Logger: a.logger.Named("problems")})
	parts := apis.Parts{Core: a.server, Compute: computing, Identity: identities, Network: own, Volume: storage,
		Log: a.logger, Membership: a.member, Native: native.Options{Auth: auth, Version: version.Get().Version,
			Compute:       computing,
			Jobs:          a.newJobs(job.Options{Compute: computing, Network: own, Volumes: storage}, auth),
			Backups:       a.backups,
			Kept:          a.kept,
			Maintenance:   a.newMaintenance(computing),
			Transport:     a.link.Transport,
			ReadJob:       jobfile.ReadPlain,
			Metrics:       scrape,
			History:       &a.history,
			Problems:      a.problems,
			LostObjects:   a.objects.Load().Lost,
			Keys:          a.readKeys,
			Fences:        a.server.Fences(),
			Notifications: notificationSettings(a.config.Server.Notifications)}}
	parts.Native.ManualEvacuation = !a.config.Server.AutoEvacuate
	registry.MustRegister(gauges.Collector(a.jobs.Metrics), gauges.Collector(a.maintenance.Metrics),
		gauges.Collector(a.regions.Metrics), gauges.Collector(a.objects.Load().Metrics),
		gauges.Collector(a.backups.Metrics), gauges.Collector(a.problems.Metrics))
	if a.glance == nil {
		parts.Image = images
	}
	options := httpapi.Options{Logger: a.logger.Named("http"), Auth: auth, Metrics: counts, Policy: a.policy.live,
		Audit: a.audit.Write, MaxPerUser: a.config.Server.API.MaxRequestsPerUser, Rates: &a.http.rates,
		MaxRequests: a.config.Server.API.Connections(), TrustForwarded: len(a.config.Server.API.TrustedProxies) > 0}
	if k := &a.config.Server.Identity.Keystone; k.AuthURL != "" {
		options.AuthURL = k.AuthURL
	}
	if s := &a.config.Server; s.ServesEC2() || s.ServesS3() {
		a.ec2 = ec2.Options{Enabled: s.ServesEC2(), Region: s.AWSRegion,
			Verifier: aws.NewVerifier(identities.Tokens, nil), Core: a.server, Compute: computing, Network: own,
			Image: images, Volume: storage, Objects: a.objectService(), Policy: a.policy.live}
		parts.EC2 = a.ec2
		parts.S3 = s3api.Options{Service: a.ec2.Objects, Verifier: a.ec2.Verifier, Region: s.AWSRegion,
			Domain: s.S3.Domain}
	}
	if parts.BootstrapSecret, err = a.bootstrapSecret(); err != nil {
		return nil, nil, err
	}
	parts.Regions, options.Forward = a.regions, a.link.Forward
	services := apis.Services(parts)
	handler, err := httpapi.NewHandler(a.server, services, options)
	return services, withMetricsToken(a.config.Telemetry.Token, scrape, handler), err
}

func (a *agent) openAudit() (err error) {
	o := a.config.AuditOptions()
	o.Logger = a.logger.Named("audit")
	if a.audit, err = audit.Open(o); err != nil {
		return fmt.Errorf("audit log: %w", err)
	}
	return nil
}

// networkServices returns what Compute needs for networks, and the Network service, which is nil
// if the agent uses a Neutron.
func (a *agent) networkServices() (compute.Services, *network.Service) {
	if a.neutron != nil {
		return compute.NeutronNetworks(a.server, a.neutron, compute.Services{}), nil
	}
	block := &a.config.Server.Network
	own := network.New(a.server, network.Options{MTU: block.MTU, VLANs: block.VLANs})
	return compute.ClusterNetworks(a.server, own, compute.Services{}), own
}

// identityServices returns the authenticator for tokens and the parts of the Identity service,
// which are nil if the agent uses a Keystone.
func (a *agent) identityServices() (httpapi.Authenticator, *apis.Identity, error) {
	if k := &a.config.Server.Identity.Keystone; k.AuthURL != "" {
		auth, err := k.Authenticator(a.logger.Named("keystone"))
		return auth, nil, err
	}
	auth, o := token.NewAuthenticator(a.server, nil), a.config.Server.Identity.Options()
	auth.Copy, o.TokenTTL, o.Endpoints = a.regions, a.config.Server.TokenTTL, a.endpoints()
	return auth, &apis.Identity{Tokens: auth, Options: o, RedeemResetSecret: a.newResetSecret().redeem}, nil
}

// endpoints returns this region's part of the catalog.
func (a *agent) endpoints() []identity.Endpoint {
	images := identity.Image
	if a.glance != nil {
		images.Path = a.config.Server.Image.Endpoint
	}
	networks := identity.Network
	if a.neutron != nil {
		networks.Path = a.config.Server.Network.Endpoint
	}
	storage, volumeV3 := identity.BlockStorage, identity.VolumeV3
	if a.cinder != nil {
		storage.Path, volumeV3.Path = a.config.Server.Volume.Endpoint, a.config.Server.Volume.Endpoint
	}
	all := []identity.Endpoint{identity.Compute, identity.Identity, images, identity.Placement, networks, storage,
		volumeV3}
	if a.neutron == nil {
		all = append(all, identity.LoadBalancer)
	}
	return all
}
