package command

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/command/setup"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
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
	client, err := (&session{general: c.local()}).anonymous(ctx)
	if err != nil {
		return err
	}
	return client.Health(ctx)
}

// stagedPassword keeps the administrator's password from before the cluster has it until machineClouds
// does, so that an interrupt cannot lose it.
var stagedPassword = setup.Dir + "/.admin-password"

// useClouds logs in with machineClouds, unless an interrupted run has left that unfinished.
func (c *firstCloud) useClouds(ctx context.Context) {
	if _, err := os.Stat(stagedPassword); err != nil {
		c.admin, _ = c.s.connect(ctx)
	}
}

// createAdmin creates the administrator, unless the cloud has one, and writes machineClouds. It changes
// that file only for a password that works.
func (c *firstCloud) createAdmin(ctx context.Context) (err error) {
	if c.useClouds(ctx); c.admin != nil {
		return nil
	}
	staged, err := os.ReadFile(stagedPassword)
	staged = bytes.TrimRight(staged, "\r\n") // an operator may have written it
	if errors.Is(err, fs.ErrNotExist) {
		staged = []byte(rand.Text())
		err = secretfile.Write(stagedPassword, staged)
	}
	if err == nil {
		err = c.bootstrap(ctx, string(staged))
	}
	if err != nil {
		return err
	}
	passwords := []string{string(staged)}
	if old := c.s.general.options().MachinePassword(); old != "" {
		passwords = append(passwords, old) // the file's CA or address may be out of date
	}
	for _, password := range passwords {
		if c.admin, err = c.logIn(ctx, password); err == nil {
			return c.writeClouds(password)
		} else if !cloud.IsStatus(err, http.StatusUnauthorized) {
			return err
		}
	}
	return cmp.Or(os.Remove(stagedPassword), errOtherAdmin)
}

// bootstrap creates the administrator. It is no error if the cloud has one.
func (c *firstCloud) bootstrap(ctx context.Context, password string) error {
	client, err := (&session{general: c.local()}).anonymous(ctx)
	if err != nil {
		return err
	}
	secret, err := agent.ReadSecret(filepath.Join(c.conf.DataDir, agent.BootstrapSecretFile))
	if err != nil {
		return err
	}
	_, err = client.Bootstrap(ctx, api.BootstrapRequest{Secret: strings.TrimSpace(string(secret)), Password: password})
	if api.IsStatus(err, http.StatusConflict) {
		return nil
	}
	return err
}

func (c *firstCloud) logIn(ctx context.Context, password string) (*connection, error) {
	local := c.local()
	l, err := cloud.NewLogin(gophercloud.AuthOptions{Username: "admin", Password: password, DomainName: "Default",
		TenantName: "admin"}, local.options())
	if err != nil {
		return nil, err
	}
	return local.connect(ctx, l)
}

// writeClouds keeps the files that it replaces, which can have the only copy of another password.
func (c *firstCloud) writeClouds(password string) error {
	for _, path := range []string{machineClouds, filepath.Join(setup.Dir, "openrc")} {
		old := path + time.Now().Format(".20060102-150405.000")
		if err := os.Link(path, old); err == nil {
			c.s.notef("The earlier %s is kept as %s.", filepath.Base(path), old)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	local := c.local()
	if err := agent.WriteAdminClouds(setup.Dir, local.address+"/identity/v3", c.conf.Region, local.caCert,
		password); err != nil {
		return err
	}
	for _, pattern := range []string{".clouds.yaml-*", ".openrc-*"} { // of a run that was killed
		left, _ := filepath.Glob(filepath.Join(setup.Dir, pattern))
		for _, path := range left {
			_ = os.Remove(path)
		}
	}
	return os.Remove(stagedPassword)
}

// hostTimeout is how long a host that passes its checks may take to say so. It repeats them each minute.
const hostTimeout = 3 * time.Minute

// awaitHost waits until the next commands find this machine's host ready, unless it is disabled.
func (c *firstCloud) awaitHost(ctx context.Context) error {
	if !c.conf.Client.Enabled || c.conf.Client.SimulatedHosts > 0 || len(c.conf.Client.Hosts) > 0 {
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

// createDirectType leaves a type with that name as it is, and a cloud without volumes of its own alone.
func (c *firstCloud) createDirectType(ctx context.Context) error {
	if c.conf.Server.Volume.Mode != "builtin" {
		return nil
	}
	storage, err := sdkClient(c.admin.volumeAPI())
	if err != nil {
		return err
	}
	t := volumes.DirectType()
	body := object{"volume_type": object{"name": t.Name, "description": t.Description.Value,
		"extra_specs": t.ExtraSpecs.Set}}
	_, err = storage.Post(ctx, storage.ServiceURL("types"), body, nil,
		&gophercloud.RequestOpts{OkCodes: []int{http.StatusOK}})
	if cloud.IsStatus(err, http.StatusConflict) {
		return nil
	}
	return cloud.Explain(err)
}

func (c *firstCloud) createFlavors(ctx context.Context) error {
	compute, err := c.admin.compute()
	if err != nil {
		return err
	}
	for _, f := range agent.Flavors {
		err := flavors.Create(ctx, compute, flavors.CreateOpts{Name: f.Name, VCPUs: f.VCPUs, RAM: int(f.MemoryMiB),
			Disk: new(int(f.RootGiB))}).Err
		if err != nil && !cloud.IsStatus(err, http.StatusConflict) {
			return fmt.Errorf("%s: %w", f.Name, cloud.Explain(err))
		}
	}
	return nil
}
