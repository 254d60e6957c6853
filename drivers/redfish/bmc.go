package redfish

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/stmcginnis/gofish"
	"github.com/stmcginnis/gofish/schemas"

	"github.com/kilonova-cloud/kilonova/plugins/redirect"
)

const (
	requestTimeout = time.Minute
	// changeTimeout is how long the power or a virtual drive may take to follow a request.
	changeTimeout = time.Minute
	taskTimeout   = 5 * time.Minute
)

// bmc is a connection to the controller of a machine. gofish binds it to one context.
type bmc struct {
	ctx     context.Context
	client  *gofish.APIClient
	system  *schemas.ComputerSystem // as last read
	details systemDetails           // read with it
	pause   time.Duration           // between two looks at a change
}

// systemDetails has the properties of a system that gofish hides.
type systemDetails struct {
	Boot         object
	VirtualMedia schemas.Link
	Settings     struct{ SettingsObject schemas.Link }       `json:"@Redfish.Settings"`
	Links        struct{ ManagedBy, Managers schemas.Links } // Huawei has the latter
}

type manager struct {
	schemas.Entity
	FirmwareVersion string
	VirtualMedia    schemas.Link
	Actions         struct{ Oem map[string]json.RawMessage }
}

// newTransport keeps no connection, as sushy does, because some BMCs fail on persistent ones. Compression
// would change ETags.
func newTransport(c *config) http.RoundTripper {
	return &http.Transport{TLSClientConfig: c.tls, DisableKeepAlives: true, DisableCompression: true}
}

// dial reads the machine's system. It uses basic authentication, because the sessions of a driver
// that dies would use up the few that a BMC has.
func dial(ctx context.Context, c *config, transport http.RoundTripper, pause time.Duration) (*bmc, error) {
	client, err := gofish.ConnectContext(ctx, gofish.ClientConfig{Endpoint: "https://" + c.url.Host,
		Username: c.machine.Username, Password: c.machine.Password, BasicAuth: true,
		HTTPClient: &http.Client{Timeout: requestTimeout, CheckRedirect: redirect.Check,
			Transport: retrying{transport, 3 * pause}}})
	if err != nil {
		return nil, fmt.Errorf("connect to the BMC: %w", err)
	}
	b := &bmc{ctx: ctx, client: client, pause: pause}
	if strings.Trim(c.url.Path, "/") != "" {
		return b, b.read(c.url.Path)
	}
	systems, err := client.Service.Systems()
	if err != nil {
		return nil, fmt.Errorf("list the systems of the BMC: %w", err)
	}
	if len(systems) != 1 {
		return nil, fmt.Errorf("the BMC has %d systems (want a url with the path of one, for example "+
			"/redfish/v1/Systems/1)", len(systems))
	}
	return b, b.note(systems[0])
}

func (b *bmc) read(path string) error {
	system, err := schemas.GetComputerSystem(b.client, path)
	if err != nil {
		return fmt.Errorf("read the system from the BMC: %w", err)
	}
	return b.note(system)
}

func (b *bmc) note(system *schemas.ComputerSystem) error {
	system.DisableEtagMatch(true) // for Reset; see post
	b.system, b.details = system, systemDetails{}
	return json.Unmarshal(system.RawData, &b.details)
}

func (b *bmc) managers() ([]*manager, error) {
	links := slices.Concat(b.details.Links.ManagedBy, b.details.Links.Managers)
	managers, err := schemas.GetObjects[manager](b.client, links.ToStrings())
	if err != nil {
		return nil, fmt.Errorf("read the managers: %w", err)
	}
	slices.SortFunc(managers, func(a, b *manager) int { return strings.Compare(a.ODataID, b.ODataID) })
	return managers, nil
}

// madeBy reports whether the maker of the machine or of its BMC begins with one of the names in lower case.
func (b *bmc) madeBy(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		return strings.HasPrefix(strings.ToLower(b.system.Manufacturer), name) ||
			strings.HasPrefix(strings.ToLower(b.client.Service.Vendor), name)
	})
}

// isOff is false for a machine between two states.
func (b *bmc) isOff() bool { return b.system.PowerState == schemas.OffPowerState }

// reset brings the machine into a power state, unless it has it. After limit the error is errUnchanged.
func (b *bmc) reset(how schemas.ResetType, want schemas.PowerState, limit time.Duration) error {
	reached := func() (bool, error) {
		err := b.read(b.system.ODataID)
		return b.system.PowerState == want, err
	}
	if ok, err := reached(); ok || err != nil {
		return err
	}
	_, err := b.system.Reset(how) // the power state tells more than a task
	if err == nil {
		err = b.await(limit, reached)
	} else if ok, _ := reached(); ok { // the machine was faster, and BMCs refuse a change to the present state
		return nil
	}
	if err != nil {
		return fmt.Errorf("reset %s: %w", how, err)
	}
	return nil
}

func (b *bmc) powerOn() error {
	return b.reset(schemas.OnResetType, schemas.OnPowerState, changeTimeout)
}

// powerOff gives the machine's system the time grace to shut down, and then cuts the power.
func (b *bmc) powerOff(grace time.Duration) error {
	known, _ := b.system.GetSupportedResetTypes() // empty if the BMC does not say
	if grace > 0 && (len(known) == 0 || slices.Contains(known, schemas.GracefulShutdownResetType)) {
		err := b.reset(schemas.GracefulShutdownResetType, schemas.OffPowerState, grace)
		if !errors.Is(err, errUnchanged) && statusOf(err) == 0 {
			return err
		}
	}
	return b.reset(schemas.ForceOffResetType, schemas.OffPowerState, changeTimeout)
}

// bootMedium starts the machine anew from the medium at url.
func (b *bmc) bootMedium(url string) error {
	if err := b.powerOff(0); err != nil {
		return err
	}
	if err := b.insertMedium(url); err != nil {
		return fmt.Errorf("insert the medium: %w", err)
	}
	if err := b.selectCD(); err != nil {
		return fmt.Errorf("set the boot device: %w", err)
	}
	return b.powerOn()
}

// park leaves the machine off and without a medium.
func (b *bmc) park() error {
	if err := b.powerOff(0); err != nil {
		return err
	}
	_, err := b.ejectAll()
	return err
}
