package command

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/command/setup"
	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
)

// firstCloud fills the cloud of `kilonova init` through its APIs. If the agent does not run yet, the
// plan has all steps, and each one looks again for what exists.
type firstCloud struct {
	s    *session
	conf *config.Config

	admin *connection // nil until the login has worked
}

// errOtherAdmin ends the steps in a cloud whose administrator's password is not in machineClouds.
var errOtherAdmin = errors.New("the cloud has an administrator")

func apiURL(conf *config.Config, address string) string {
	return pick(conf.TLS.HTTP, "https://", "http://") + address
}

// local returns how this machine reaches its agent. The loopback address outlasts a new one from DHCP.
func (c *firstCloud) local() generalFlags {
	address := c.conf.HTTP.Advertise
	host, port, _ := net.SplitHostPort(c.conf.HTTP.Bind)
	if net.ParseIP(host).IsUnspecified() && c.conf.TLS.CertFile == "" {
		address = net.JoinHostPort("127.0.0.1", port)
	}
	g := generalFlags{address: apiURL(c.conf, address)}
	if c.conf.TLS.HTTP {
		g.caCert = pick(c.conf.TLS.CertFile == "", membership.Dir(c.conf.DataDir).CA(), c.conf.TLS.CAFile)
	}
	return g
}

func (c *firstCloud) healthy(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	client, err := (&session{general: c.local()}).anonymous()
	if err != nil {
		return err
	}
	return client.Health(ctx)
}

// basicSteps returns the steps that create the administrator and the flavors.
func (c *firstCloud) basicSteps(ctx context.Context) (steps []setup.Step) {
	if c.healthy(ctx) == nil {
		c.admin, _ = c.s.connect(ctx)
	}
	if c.admin == nil {
		steps = append(steps, setup.Step{Text: "create the user admin, with the password in " + machineClouds,
			Do: c.createAdmin})
	}
	var names []string
	for _, f := range c.missingFlavors(ctx) {
		names = append(names, f.Name)
	}
	if len(names) > 0 {
		steps = append(steps, setup.Step{Text: "create the flavors " + joined(names), Do: c.createFlavors})
	}
	return steps
}

// createAdmin stores the password before the cluster has it, so that an interrupt cannot lose it.
func (c *firstCloud) createAdmin(ctx context.Context) (err error) {
	if c.admin, err = c.s.connect(ctx); err == nil {
		return nil
	}
	local := c.local()
	client, err := (&session{general: local}).anonymous()
	if err != nil {
		return err
	}
	secret, err := os.ReadFile(filepath.Join(c.conf.DataDir, agent.BootstrapSecretFile))
	if err != nil {
		return err
	}
	password, stored := rand.Text(), false
	if cloud, ok := readCloud(agent.AdminCloud, machineClouds); ok && cloud.AuthInfo != nil {
		password, stored = cloud.AuthInfo.Password, true
	}
	write := func() error {
		return agent.WriteAdminClouds(setup.Dir, local.address+"/identity/v3", c.conf.Region, local.caCert, password)
	}
	if !stored {
		if err := write(); err != nil {
			return err
		}
	}
	_, err = client.Bootstrap(ctx, api.BootstrapRequest{Secret: strings.TrimSpace(string(secret)), Password: password})
	if api.IsStatus(err, http.StatusConflict) {
		if !stored {
			_, _ = os.Remove(machineClouds), os.Remove(filepath.Join(setup.Dir, "openrc"))
		}
		return errOtherAdmin
	}
	if err == nil {
		err = write() // a stored file can be that of an earlier cloud, with another CA
	}
	if err == nil {
		c.admin, err = c.s.connect(ctx)
	}
	return err
}

// hostTimeout is how long a host that passes its checks may take to say so. It repeats them each minute.
const hostTimeout = 3 * time.Minute

// awaitHost waits until the next commands find this machine's host ready, unless it is disabled.
func (c *firstCloud) awaitHost(ctx context.Context) error {
	if !c.conf.Client.Enabled || c.conf.Client.SimulatedHosts > 0 {
		return nil
	}
	for deadline := time.Now().Add(hostTimeout); ; {
		h, err := c.admin.findHost(ctx, c.conf.Name)
		if err == nil && (h.Disabled || h.Schedulable && !slices.ContainsFunc(failedChecks(h), blocks)) {
			return nil
		}
		if time.Now().After(deadline) {
			return cmp.Or(err, fmt.Errorf("the host is not ready; `kilonova host status %s` says why", c.conf.Name))
		}
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (c *firstCloud) missingFlavors(ctx context.Context) (missing []instances.Flavor) {
	if c.admin == nil {
		return agent.Flavors
	}
	compute, err := c.admin.compute()
	if err != nil {
		return agent.Flavors
	}
	for _, f := range agent.Flavors {
		if _, err := findFlavor(ctx, compute, f.Name); err != nil {
			missing = append(missing, f)
		}
	}
	return missing
}

func (c *firstCloud) createFlavors(ctx context.Context) error {
	compute, err := c.admin.compute()
	if err != nil {
		return err
	}
	for _, f := range c.missingFlavors(ctx) {
		if err := flavors.Create(ctx, compute, flavors.CreateOpts{Name: f.Name, VCPUs: f.VCPUs,
			RAM: int(f.MemoryMiB), Disk: new(int(f.RootGiB))}).Err; err != nil {
			return fmt.Errorf("%s: %w", f.Name, friendly(err))
		}
	}
	return nil
}
