package bmc

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/stmcginnis/gofish"
	"github.com/stmcginnis/gofish/schemas"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
	"github.com/kilonova-cloud/kilonova/plugins/redirect"
)

// Redfish is a fence agent for the Redfish API.
type Redfish struct {
	URL                string // of the system, or without a path if the controller has only one
	Username, Password string
	TLS                *tls.Config
}

// PowerOff implements fence.Agent.
func (a Redfish) PowerOff(ctx context.Context) error {
	return a.session(ctx, func(c *controller) error { return powerOff(ctx, c.isOff, c.cut) })
}

// Power implements fence.Switch.
func (a Redfish) Power(ctx context.Context, action fence.Action) error {
	return a.session(ctx, func(c *controller) error { return c.power(ctx, action) })
}

func (a Redfish) session(ctx context.Context, use func(*controller) error) error {
	u, err := url.Parse(a.URL)
	if err != nil {
		return err
	}
	c, err := gofish.ConnectContext(ctx, gofish.ClientConfig{Endpoint: u.Scheme + "://" + u.Host,
		Username: a.Username, Password: a.Password, BasicAuth: true,
		NoModifyTransport: true, // or else gofish offers HTTP/2, and writes that into a.TLS
		HTTPClient: &http.Client{CheckRedirect: redirect.Check,
			Transport: &http.Transport{TLSClientConfig: a.TLS, DisableKeepAlives: true}}})
	if err != nil {
		return fmt.Errorf("connect to %s: %w", u.Host, err)
	}
	if strings.Trim(u.Path, "/") == "" {
		if u.Path, err = onlySystem(c); err != nil {
			return err
		}
	}
	var system *schemas.ComputerSystem // isOff is always called first
	reset := func(kind schemas.ResetType) func() error {
		return func() error {
			_, err := system.Reset(kind) // the power state tells more than a task
			return err
		}
	}
	control := &controller{cut: reset(schemas.ForceOffResetType), on: reset(schemas.OnResetType),
		shutDown: reset(schemas.GracefulShutdownResetType), reboot: reset(schemas.GracefulRestartResetType)}
	control.isOff = func() (bool, error) {
		system, err = schemas.GetComputerSystem(c, u.Path)
		return err == nil && system.PowerState == schemas.OffPowerState, err
	}
	return use(control)
}

// onlySystem returns the path of the controller's system. It does not guess among several.
func onlySystem(c *gofish.APIClient) (string, error) {
	systems, err := c.Service.Systems()
	if err != nil {
		return "", fmt.Errorf("list the systems: %w", err)
	}
	if len(systems) != 1 {
		return "", fmt.Errorf("the controller has %d systems (want an address with the path of one, for example "+
			"/redfish/v1/Systems/1)", len(systems))
	}
	return systems[0].ODataID, nil
}
