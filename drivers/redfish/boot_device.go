package redfish

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"net/url"
	"slices"
	"strings"

	"github.com/stmcginnis/gofish/schemas"
)

// Properties of a system's Boot.
const (
	overrideTarget  = "BootSourceOverrideTarget"
	overrideEnabled = "BootSourceOverrideEnabled"
	overrideMode    = "BootSourceOverrideMode"
)

// allowedValues returns those of a property of Boot, or nil if the BMC does not say.
func (b *bmc) allowedValues(property string) []any {
	values, _ := b.details.Boot[property+"@Redfish.AllowableValues"].([]any)
	return values
}

// selectCD makes the virtual CD drive the device of the next boot.
func (b *bmc) selectCD() error {
	if b.madeBy("supermicro") && slices.Contains(b.allowedValues(overrideTarget), "UsbCd") {
		return b.setBoot("UsbCd") // Cd is allowed too, but is a physical drive
	}
	if b.madeBy("dell") {
		managers, err := b.managers()
		if err != nil {
			return err
		}
		for _, m := range managers {
			// Cd is known to mean the virtual drive only in these versions of iDRAC 9.
			standard := strings.HasPrefix(m.FirmwareVersion, "6.") || strings.HasPrefix(m.FirmwareVersion, "7.")
			if !standard && m.importTarget() != "" {
				return b.selectDellCD(m)
			}
		}
	}
	return b.setBoot("Cd")
}

// selectDisk makes the disk the device of the next boot.
func (b *bmc) selectDisk() error {
	boot := b.details.Boot
	if b.madeBy("lenovo") && boot[overrideMode] == "UEFI" {
		return nil // with an override, the firmware may drop the system's boot entries
	}
	if boot[overrideTarget] == "Hdd" && boot[overrideEnabled] == "Continuous" {
		return nil
	}
	return b.setBoot("Hdd")
}

// setBoot chooses the boot device, if possible until further notice.
func (b *bmc) setBoot(target string) error {
	durations := b.allowedValues(overrideEnabled)
	if len(durations) == 0 || slices.Contains(durations, "Continuous") {
		err := b.override(target, "Continuous")
		if statusOf(err) == 0 {
			return err
		}
	}
	return b.override(target, "Once")
}

func (b *bmc) override(target, duration string) error {
	before := b.details.Boot
	change := object{overrideTarget: target, overrideEnabled: duration}
	switch {
	case b.madeBy("ami", "american megatrends", "asrockrack", "asrock rack"): // they demand all three
		change[overrideMode] = cmp.Or(before[overrideMode], "UEFI")
	case b.madeBy("supermicro"): // it resets a duration that is left out
	case before[overrideEnabled] == duration: // others refuse the present value
		delete(change, overrideEnabled)
	}
	err := b.patchBoot(change)
	if err != nil || !b.madeBy("supermicro") || before[overrideMode] == nil {
		return err
	}
	// Supermicro may fall back to BIOS with a new target.
	err = b.read(b.system.ODataID)
	if err != nil || b.details.Boot[overrideMode] == before[overrideMode] {
		return err
	}
	return b.patchBoot(object{overrideMode: before[overrideMode]})
}

// patchBoot writes to the system's settings resource if that has the boot target, as on iDRAC 10. On
// iDRAC 9 and Lenovo it has only other properties.
func (b *bmc) patchBoot(change object) error {
	body := object{"Boot": change}
	path := b.details.Settings.SettingsObject.String()
	if path != "" {
		var settings struct{ Boot object }
		if err := b.get(path, &settings); err != nil {
			return err
		}
		if _, ok := settings.Boot[overrideTarget]; ok {
			return b.patch(path, body)
		}
	}
	return b.patch(b.system.ODataID, body)
}

// importTarget returns Dell's action that imports a configuration, or "". Its name varies with the firmware.
func (m *manager) importTarget() string {
	for name, raw := range m.Actions.Oem {
		var action schemas.ActionTarget
		if strings.HasSuffix(name, ".ImportSystemConfiguration") && json.Unmarshal(raw, &action) == nil {
			return action.Target
		}
	}
	return ""
}

// dellBootCD has no space between its elements, which would fail the import.
const dellBootCD = `<SystemConfiguration><Component FQDD="%s">` +
	`<Attribute Name="ServerBoot.1#BootOnce">Enabled</Attribute>` +
	`<Attribute Name="ServerBoot.1#FirstBootDevice">VCD-DVD</Attribute></Component></SystemConfiguration>`

func (b *bmc) selectDellCD(m *manager) error {
	header, err := headerOf(b.client.Post(m.importTarget(), object{"ShareParameters": object{"Target": []string{"ALL"}},
		"ImportBuffer": fmt.Sprintf(dellBootCD, html.EscapeString(m.ID))}))
	if err != nil {
		return err
	}
	location, err := url.Parse(header.Get("Location"))
	if err != nil || location.Path == "" {
		return errors.New("iDRAC names no task for the import of a configuration")
	}
	return b.awaitTask(location.Path)
}
