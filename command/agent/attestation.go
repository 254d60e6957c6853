package agent

import (
	"context"
	"crypto/tls"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/server/attestation"
)

// keepVerdicts adds the duty that verifies hosts, if there is a verifier.
func (a *agent) keepVerdicts(cfg *cluster.Config) error {
	c := a.config.Server.Attestation
	k := &attestation.Keeper{Interval: c.Interval, TTL: c.TTL, Timeout: c.Timeout,
		Logger: a.logger.Named("attestation")}
	switch {
	case len(c.Command) > 0:
		k.Verify = attestation.Command(c.Command)
	case c.URL != "":
		trust, err := trusting(c.CAFile)
		if err == nil && c.CertFile != "" {
			trust.Certificates = make([]tls.Certificate, 1)
			trust.Certificates[0], err = tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
		}
		if err != nil {
			return fmt.Errorf("server.attestation: %w", err)
		}
		k.Verify = attestation.URL(c.URL, trust)
	default:
		return nil
	}
	cfg.Duties = append(cfg.Duties, backgroundDuty("attestation", func(ctx context.Context, l cluster.Lead) {
		k.Run(ctx, l)
	}))
	return nil
}
