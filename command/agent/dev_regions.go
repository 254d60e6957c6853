package agent

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/cli"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

// startDevRegions starts the further regions of a development agent in this process, and returns their lines for the
// banner. They join at each start, because their ports may have changed.
func (a *agent) startDevRegions(ctx context.Context) (banner string, _ error) {
	for _, c := range a.config.DevRegions {
		other := newAgent(c, &cli.BasicUi{Writer: io.Discard, ErrorWriter: os.Stderr}, os.Stderr)
		other.logger, other.first = other.logger.NamedIntercept(c.Region), a
		a.others = append(a.others, other)
		if err := other.start(ctx); err != nil {
			return "", fmt.Errorf("region %s: %w", c.Region, err)
		}
		banner += fmt.Sprintf("Region %s: %s, with -region %s\n", c.Region, other.httpURL(), c.Region)
	}
	if banner != "" {
		banner += "\n"
	}
	return banner, nil
}

// devCA returns the file with which users verify the APIs of all regions, or "" without HTTPS.
func (a *agent) devCA() (string, error) {
	file := func(a *agent) string {
		if a.config.TLS.CertFile == "" {
			return a.files().CA()
		}
		return a.config.TLS.CAFile
	}
	if !a.config.TLS.HTTP {
		return "", nil
	} else if a.others == nil || file(a) == "" {
		return file(a), nil
	}
	var all []byte
	for _, one := range append([]*agent{a}, a.others...) {
		text, err := os.ReadFile(file(one))
		if err != nil {
			return "", err
		}
		all = append(all, text...)
	}
	path := filepath.Join(a.config.DataDir, "regions", "ca.pem")
	return path, secretfile.Install(path, all)
}

// joinDev makes a further region of a development agent join the first, and returns the administrator's project.
func (a *agent) joinDev(ctx context.Context) (structs.ProjectID, error) {
	if regions.Followed(a.first.server.Stale()) == "" && (regions.GetFederation(a.server.Stale()) == nil ||
		regions.Followed(a.server.Stale()) == a.first.config.Region) { // no other one was promoted
		if regions.GetFederation(a.first.server.Stale()) != nil {
			if err := a.first.regions.SetURL(ctx, a.first.config.Region, a.first.httpURL()); err != nil {
				return "", err
			}
		}
		token, _, err := a.first.regions.CreateToken(ctx, a.config.Region, a.first.httpURL(), time.Minute)
		if err == nil {
			err = a.regions.Join(ctx, token, a.httpURL())
		}
		if err != nil {
			return "", err
		}
	}
	if admin := identities.ProjectByName(a.server.Stale(), identity.DefaultDomain, "admin"); admin != nil {
		return admin.ID, nil
	}
	return "", nil
}
