package hostcheck

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/kilonova-cloud/kilonova/command/agent/firewall"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// checkMigration warns if the agent does not get or renew the certificates of live migration, or does not listen.
func checkMigration(ctx context.Context, dir membership.MigrationDir) driver.HostCheck {
	waiting, cancel := context.WithTimeout(ctx, timeout) // a new host needs a moment
	defer cancel()
	var c driver.HostCheck
	_ = wait.Poll(waiting, wait.Every(200*time.Millisecond), func() (bool, error) {
		c = probeMigration(ctx, dir)
		return c.Passed, nil
	})
	return c
}

func probeMigration(ctx context.Context, dir membership.MigrationDir) driver.HostCheck {
	c := driver.HostCheck{Name: "migration", Cure: "journalctl -u kilonova -g 'live migration'"}
	cert, err := ca.ReadCertificate(dir.Cert())
	switch foreign := dir.CheckOwn(); {
	case foreign != nil:
		c.Text = foreign.Error()
	case err != nil:
		c.Text = "the agent has no certificates for live migration; its servers may be older"
	case ca.Remaining(cert, time.Now()) < 1.0/2:
		c.Text = "the certificates for live migration are not renewed"
	case !cert.Equal(servedBy(ctx, cert)):
		c.Text = "the agent does not accept live migrations; another program may have port 16514"
	default:
		return driver.HostCheck{Name: c.Name, Passed: true, Text: "the agent accepts live migrations"}
	}
	return c
}

// servedBy returns the certificate that libvirt's port shows at the first address of this host's own, or nil.
func servedBy(ctx context.Context, own *x509.Certificate) (served *x509.Certificate) {
	names := own.DNSNames
	if len(own.IPAddresses) > 0 {
		names = []string{own.IPAddresses[0].String()}
	}
	if len(names) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	note := func(s tls.ConnectionState) error {
		served = s.PeerCertificates[0]
		return errors.ErrUnsupported // the handshake has done its part
	}
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, VerifyConnection: note}}
	_, _ = dialer.DialContext(ctx, "tcp", net.JoinHostPort(names[0], strconv.Itoa(firewall.Libvirt.First)))
	return served
}
