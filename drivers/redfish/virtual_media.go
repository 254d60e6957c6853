package redfish

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/stmcginnis/gofish/schemas"
)

// virtualDrive is a resource of the type VirtualMedia. Lenovo's have no actions, and are patched instead.
type virtualDrive struct {
	schemas.Entity
	MediaTypes []string
	Inserted   bool
	Image      string
	Actions    struct {
		Insert schemas.ActionTarget `json:"#VirtualMedia.InsertMedia"`
		Eject  schemas.ActionTarget `json:"#VirtualMedia.EjectMedia"`
	}
}

// cdDrives returns the virtual CD drives. Older BMCs have them below a manager.
func (b *bmc) cdDrives() ([]*virtualDrive, error) {
	drives, err := b.cdDrivesAt(b.details.VirtualMedia)
	if err != nil || len(drives) > 0 {
		return drives, err
	}
	managers, err := b.managers()
	if err != nil {
		return nil, err
	}
	for _, m := range managers {
		drives, err := b.cdDrivesAt(m.VirtualMedia)
		if err != nil || len(drives) > 0 {
			return drives, err
		}
	}
	return nil, errors.New("the BMC has no virtual CD drive; it may need a licence for that")
}

func (b *bmc) cdDrivesAt(collection schemas.Link) ([]*virtualDrive, error) {
	drives, err := schemas.GetCollectionObjects[virtualDrive](b.client, collection.String())
	if err != nil {
		return nil, fmt.Errorf("list the virtual media: %w", err)
	}
	// gofish reads a collection in parallel, and returns it in any order.
	slices.SortFunc(drives, func(a, b *virtualDrive) int { return strings.Compare(a.ODataID, b.ODataID) })
	return slices.DeleteFunc(drives, func(d *virtualDrive) bool {
		return !slices.Contains(d.MediaTypes, "CD") && !slices.Contains(d.MediaTypes, "DVD")
	}), nil
}

// ejectAll empties all CD drives, because the firmware may boot any of them, and returns the empty ones.
func (b *bmc) ejectAll() (empty []*virtualDrive, err error) {
	drives, err := b.cdDrives()
	if err != nil {
		return nil, err
	}
	var stuck error
	for _, drive := range drives {
		err := b.eject(drive)
		if err == nil {
			empty = append(empty, drive)
			continue
		}
		stuck = fmt.Errorf("eject the medium: %w", err)
		if strings.HasSuffix(drive.Image, mediumFile) { // other drives may obey only the BMC's own console
			return nil, stuck
		}
	}
	if len(empty) == 0 {
		return nil, stuck
	}
	return empty, nil
}

func (b *bmc) eject(drive *virtualDrive) (err error) {
	switch {
	case !drive.Inserted:
		return nil
	case drive.Actions.Eject.Target == "":
		err = b.patch(drive.ODataID, object{"Image": nil, "Inserted": false})
	default:
		err = b.post(drive.Actions.Eject.Target, object{}) // iLO refuses a request without a body
	}
	if err != nil {
		return err
	}
	return b.awaitDrive(drive, false)
}

// awaitDrive waits for the end of an insertion or an ejection, which some BMCs do in the background.
func (b *bmc) awaitDrive(drive *virtualDrive, inserted bool) error {
	return b.await(changeTimeout, func() (bool, error) {
		var now virtualDrive
		err := b.get(drive.ODataID, &now)
		return now.Inserted == inserted, err
	})
}

// insertMedium uses the first drive that takes the medium. Cisco lists those of its console first.
func (b *bmc) insertMedium(url string) error {
	drives, err := b.ejectAll()
	if err != nil {
		return err
	}
	if b.madeBy("dell") { // iDRAC 10 does not boot from its second drive
		drives = drives[:1]
	}
	var refusals error
	for _, drive := range drives {
		err := b.insert(drive, url)
		if err == nil {
			return b.awaitDrive(drive, true)
		}
		refusals = errors.Join(refusals, fmt.Errorf("%s: %w", cmp.Or(drive.ID, drive.ODataID), err))
		if statusOf(err) == 0 { // the BMC does not answer
			break
		}
	}
	return refusals
}

// demandedParameters are optional in the schema. A BMC that needs one names it in its refusal.
var demandedParameters = map[string]object{
	"TransferProtocolType": {"TransferProtocolType": "HTTPS"},
	"TransferMethod":       {"TransferMethod": "Stream"},
	"UserName":             {"UserName": "none", "Password": "none"},
}

func (b *bmc) insert(drive *virtualDrive, url string) error {
	if drive.Actions.Insert.Target == "" {
		return b.patch(drive.ODataID, object{"Image": url, "Inserted": true, "WriteProtected": true})
	}
	body := object{"Image": url} // Supermicro refuses Inserted and WriteProtected
	for {
		err := b.post(drive.Actions.Insert.Target, body)
		if statusOf(err) == 0 {
			return err
		}
		sent := len(body)
		for name, parameters := range demandedParameters {
			if strings.Contains(err.Error(), name) {
				maps.Copy(body, parameters)
			}
		}
		if len(body) == sent {
			return err
		}
	}
}
