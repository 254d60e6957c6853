package redfish

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/stmcginnis/gofish"
	schema "github.com/stmcginnis/gofish/redfish"

	"github.com/kilonova-cloud/kilonova/plugins/redirect"
)

const (
	requestTimeout = time.Minute
	// powerTimeout is how long a machine may take to follow On or ForceOff.
	powerTimeout = time.Minute
)

// bmc is a connection to the controller of a machine. gofish binds it to one context.
type bmc struct {
	ctx    context.Context
	client *gofish.APIClient
	system *schema.ComputerSystem // as last read
	pause  time.Duration          // between two looks at the power
}

// dial reads the machine's system. It uses basic authentication, because the sessions of a driver
// that dies would use up the few that a BMC has.
func dial(ctx context.Context, c *config) (*bmc, error) {
	client, err := gofish.ConnectContext(ctx, gofish.ClientConfig{Endpoint: "https://" + c.url.Host,
		Username: c.machine.Username, Password: c.machine.Password, BasicAuth: true,
		HTTPClient: &http.Client{Timeout: requestTimeout, CheckRedirect: redirect.Check,
			Transport: &http.Transport{TLSClientConfig: c.tls, DisableKeepAlives: true}}})
	if err != nil {
		return nil, fmt.Errorf("connect to the BMC: %w", err)
	}
	b := &bmc{ctx: ctx, client: client, pause: min(time.Second, time.Duration(c.PollInterval))}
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
	b.system = systems[0]
	return b, nil
}

func (b *bmc) read(path string) error {
	system, err := schema.GetComputerSystem(b.client, path)
	if err != nil {
		return fmt.Errorf("read the system from the BMC: %w", err)
	}
	b.system = system
	return nil
}

// isOff is false for a machine between two states.
func (b *bmc) isOff() bool { return b.system.PowerState == schema.OffPowerState }

var errPowerUnchanged = errors.New("the machine has not changed its power state")

// reset brings the machine into a power state, unless it has it. After limit the error is
// errPowerUnchanged.
func (b *bmc) reset(how schema.ResetType, want schema.PowerState, limit time.Duration) error {
	if err := b.read(b.system.ODataID); err != nil || b.system.PowerState == want {
		return err
	}
	if err := b.system.Reset(how); err != nil {
		return fmt.Errorf("reset %s: %w", how, err)
	}
	for end := time.Now().Add(limit); ; {
		if err := b.read(b.system.ODataID); err != nil || b.system.PowerState == want {
			return err
		}
		if time.Now().After(end) {
			return fmt.Errorf("reset %s: %w", how, errPowerUnchanged)
		}
		select {
		case <-time.After(b.pause):
		case <-b.ctx.Done():
			return b.ctx.Err()
		}
	}
}

func (b *bmc) powerOn() error { return b.reset(schema.OnResetType, schema.OnPowerState, powerTimeout) }

// powerOff gives the machine's system the time grace to shut down, and then cuts the power.
func (b *bmc) powerOff(grace time.Duration) error {
	known := b.system.SupportedResetTypes // empty if the BMC does not say
	if grace > 0 && (len(known) == 0 || slices.Contains(known, schema.GracefulShutdownResetType)) {
		err := b.reset(schema.GracefulShutdownResetType, schema.OffPowerState, grace)
		if !errors.Is(err, errPowerUnchanged) {
			return err
		}
	}
	return b.reset(schema.ForceOffResetType, schema.OffPowerState, powerTimeout)
}

// emptyDrive returns the virtual CD drive, without a medium. Older BMCs have it below the manager.
func (b *bmc) emptyDrive() (*schema.VirtualMedia, error) {
	drives, err := b.system.VirtualMedia()
	if err == nil && len(drives) == 0 {
		var managers []*schema.Manager
		if managers, err = b.system.ManagedBy(); err == nil && len(managers) > 0 {
			drives, err = managers[0].VirtualMedia()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("list the virtual media: %w", err)
	}
	// gofish reads a collection in parallel, and returns it in any order.
	slices.SortFunc(drives, func(a, b *schema.VirtualMedia) int { return strings.Compare(a.ODataID, b.ODataID) })
	for _, drive := range drives {
		if !slices.Contains(drive.MediaTypes, schema.CDMediaType) &&
			!slices.Contains(drive.MediaTypes, schema.DVDMediaType) {
			continue
		}
		if drive.Inserted {
			if err := drive.EjectMedia(); err != nil {
				return nil, fmt.Errorf("eject the medium: %w", err)
			}
		}
		return schema.GetVirtualMedia(b.client, drive.ODataID) // for its new ETag
	}
	return nil, errors.New("the BMC has no virtual CD drive; it may need a licence for that")
}

// setBoot chooses the boot device until further notice. A firmware that restarts during its
// self-test would forget a choice for one boot, and start the previous user's system.
func (b *bmc) setBoot(target schema.BootSourceOverrideTarget) error {
	if err := b.read(b.system.ODataID); err != nil { // for its new ETag
		return err
	}
	err := b.system.SetBoot(schema.Boot{BootSourceOverrideTarget: target,
		BootSourceOverrideEnabled: schema.ContinuousBootSourceOverrideEnabled})
	if err != nil {
		return fmt.Errorf("set the boot device %s: %w", target, err)
	}
	return nil
}

// bootMedium starts the machine anew from the medium at url.
func (b *bmc) bootMedium(url string) error {
	if err := b.powerOff(0); err != nil {
		return err
	}
	drive, err := b.emptyDrive()
	if err != nil {
		return err
	}
	if err := drive.InsertMedia(url, true, true); err != nil {
		return fmt.Errorf("insert the medium: %w", err)
	}
	if err := b.setBoot(schema.CdBootSourceOverrideTarget); err != nil {
		return err
	}
	return b.powerOn()
}

// park leaves the machine off, without a medium, and set to boot from its disk.
func (b *bmc) park() error {
	if err := b.powerOff(0); err != nil {
		return err
	}
	if _, err := b.emptyDrive(); err != nil {
		return err
	}
	return b.setBoot(schema.HddBootSourceOverrideTarget)
}
