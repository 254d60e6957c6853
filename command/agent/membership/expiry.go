package membership

import (
	"cmp"
	"crypto/x509"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The uses of certificates, as labels of the metric.
const (
	CertCA   = "ca"
	CertRPC  = "rpc"
	CertHTTP = "http"
)

const (
	// warnBefore is the time before its expiry from which a certificate is logged, once a day. For one
	// that is renewed automatically, it is at most a third of its lifetime.
	warnBefore = 30 * 24 * time.Hour
	// problemBefore is the time before its expiry from which a certificate is a problem, but at most a quarter of its
	// lifetime. ACME clients renew earlier, at 30 days or a third, so they raise no alarm.
	problemBefore = 21 * 24 * time.Hour
	// maxExpiring limits the result of Expiring, which servers send each other often.
	maxExpiring = 100
	// reportAge is how long the metric keeps a host that has turned to another server, or is gone.
	reportAge = 2 * longestSyncPeriod
)

var metricExpiry = prometheus.NewDesc("kilonova_certificate_expiry_timestamp_seconds",
	"Expiry of this server's certificates, and of those of the hosts that report to it.",
	[]string{"certificate", "host"}, nil)

// expiry tracks the certificates in use.
type expiry struct {
	mu    sync.Mutex
	own   map[string]*watched   // by use
	hosts map[string]hostReport // by name
}

type watched struct {
	cert   *x509.Certificate
	file   string
	renews bool
	warned time.Time
}

type hostReport struct {
	expires int64
	at      time.Time
}

// Watch records the certificate that the agent has just loaded, and warns if it expires soon.
func (m *Member) Watch(use, file string) error {
	cert, err := ca.ReadCertificate(file)
	if err != nil {
		return err
	}
	m.expiry.mu.Lock()
	m.expiry.own[use] = &watched{cert: cert, file: file, renews: file == m.cfg.Dir.Cert()}
	m.expiry.mu.Unlock()
	m.expiry.warn(m.cfg.Logger, time.Now())
	return nil
}

// Collector returns the metric of the certificates' expiry.
func (m *Member) Collector() prometheus.Collector { return &m.expiry }

// Expiring returns the certificates of this agent, and of the hosts that report to it, whose replacement is overdue.
func (m *Member) Expiring() (all []structs.ExpiringCertificate) {
	now := time.Now()
	add := func(c structs.ExpiringCertificate, expires time.Time, lifetime time.Duration) {
		if since := expires.Add(-min(problemBefore, lifetime/4)); since.Before(now) {
			c.Since, c.Expires = structs.TimeOf(since), structs.TimeOf(expires)
			all = append(all, c)
		}
	}
	hostLifetime := time.Duration(math.MaxInt64) // hosts report only the expiry
	if m.cfg.Auto {
		hostLifetime = m.cfg.Lifetime
	}
	m.expiry.mu.Lock()
	defer m.expiry.mu.Unlock()
	for use, w := range m.expiry.own {
		add(structs.ExpiringCertificate{Use: use, File: w.file}, w.cert.NotAfter, ca.Lifetime(w.cert))
	}
	for name, r := range m.expiry.hosts {
		if r.expires != 0 && now.Sub(r.at) <= reportAge {
			add(structs.ExpiringCertificate{Use: CertRPC, Host: name}, time.Unix(r.expires, 0), hostLifetime)
		}
	}
	slices.SortFunc(all, func(a, b structs.ExpiringCertificate) int { return cmp.Compare(a.Host, b.Host) })
	return all[:min(len(all), maxExpiring)]
}

func (e *expiry) get(use string) *x509.Certificate {
	e.mu.Lock()
	defer e.mu.Unlock()
	if w := e.own[use]; w != nil {
		return w.cert
	}
	return nil
}

// expires returns Unix seconds, or 0 without such a certificate.
func (e *expiry) expires(use string) int64 {
	if cert := e.get(use); cert != nil {
		return cert.NotAfter.Unix()
	}
	return 0
}

func (e *expiry) report(host string, expires int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.hosts[host] = hostReport{expires, time.Now()}
}

func (e *expiry) warn(logger hclog.Logger, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for use, w := range e.own {
		left := w.cert.NotAfter.Sub(now)
		if left > warnBefore || w.renews && ca.Remaining(w.cert, now) > 1.0/3 || now.Sub(w.warned) < 24*time.Hour {
			continue
		}
		w.warned = now
		level, event := hclog.Warn, "certificate expires soon"
		if left <= 0 {
			level, event = hclog.Error, "certificate has expired"
		}
		logger.Log(level, event, "certificate", use, "file", w.file, "expires", w.cert.NotAfter.Format(time.RFC3339))
	}
}

// Describe implements prometheus.Collector.
func (e *expiry) Describe(ch chan<- *prometheus.Desc) { ch <- metricExpiry }

// Collect implements prometheus.Collector.
func (e *expiry) Collect(ch chan<- prometheus.Metric) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for use, w := range e.own {
		expires := float64(w.cert.NotAfter.Unix())
		ch <- prometheus.MustNewConstMetric(metricExpiry, prometheus.GaugeValue, expires, use, "")
	}
	for name, r := range e.hosts {
		if time.Since(r.at) > reportAge {
			delete(e.hosts, name)
			continue
		}
		ch <- prometheus.MustNewConstMetric(metricExpiry, prometheus.GaugeValue, float64(r.expires), CertRPC, name)
	}
}
