package hyperv

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// targetsDir has a file with the name of each target that the driver has logged in to. It logs out of no
// other.
func (h *host) targetsDir() string { return filepath.Join(h.cfg.StateDir, "targets") }

func (h *host) targetNote(target string) string { return filepath.Join(h.targetsDir(), digest(target)) }

type session struct {
	Path              wmi.Path `wmi:"path"`
	SessionIdentifier string
	IsConnected       bool
}

func (h *host) sessions(ctx context.Context, target string) ([]session, error) {
	return query[session](ctx, h, wmi.Storage,
		"SELECT * FROM MSFT_iSCSISession WHERE "+equal("TargetNodeAddress", target))
}

func (h *host) targets(ctx context.Context, name string) ([]object, error) {
	return query[object](ctx, h, wmi.Storage, "SELECT * FROM MSFT_iSCSITarget WHERE "+equal("NodeAddress", name))
}

// initiator returns the iSCSI name of the host, or "" while the service MSiSCSI is stopped.
func (h *host) initiator(ctx context.Context) (string, error) {
	ports, err := query[struct{ NodeAddress string }](ctx, h, wmi.Storage,
		"SELECT * FROM MSFT_InitiatorPort WHERE ConnectionType = 2")
	if len(ports) == 0 {
		return "", err
	}
	return ports[0].NodeAddress, nil
}

// VolumeConnector implements driver.Driver.
func (d *Driver) VolumeConnector(ctx context.Context) (*driver.VolumeConnector, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	name, err := h.initiator(ctx)
	if err != nil {
		return nil, err
	}
	return &driver.VolumeConnector{InitiatorName: name, Attributes: map[string]string{"os_type": "win32",
		"platform": "AMD64"}}, nil
}

// lunTimeout is how long Windows may take to show a disk after the login.
const lunTimeout = 30 * time.Second

// reconnectTimeout is how long Windows gets to reconnect a session, which other guests may be using.
const reconnectTimeout = 15 * time.Second

// connectLUN logs in to the target of a volume, and returns its disk as Hyper-V names it. The disk's number
// changes with each start of the host, so it is never stored. The volume must be in a record, or logOut may
// end the session.
func (h *host) connectLUN(ctx context.Context, v *driver.Volume) (path wmi.Path, err error) {
	target := strings.ToLower(v.ISCSI.IQN)
	unlock, err := h.locks.Lock(ctx, target)
	if err != nil {
		return "", err
	}
	defer unlock()
	loggedIn, began := false, time.Now()
	err = poll(ctx, func() (bool, error) {
		sessions, err := h.sessions(ctx, target)
		live := slices.IndexFunc(sessions, func(s session) bool { return s.IsConnected })
		waited := time.Since(began)
		replaceable := !loggedIn && waited > reconnectTimeout && exists(h.targetNote(target))
		switch {
		case err != nil:
		case waited > lunTimeout && live < 0:
			err = unavailable("the session has no connection; see Get-IscsiSession")
		case waited > lunTimeout:
			err = unavailable("Windows shows no disk for LUN %d", v.ISCSI.LUN)
		case live >= 0:
			path, err = h.findLUN(ctx, sessions[live], v.ISCSI.LUN)
		case len(sessions) == 0 || replaceable:
			err = h.logIn(ctx, v, target, sessions)
			if !loggedIn { // a portal that does not answer can take all of the time
				loggedIn, began = true, time.Now()
			}
		}
		return path != "", err
	})
	return path, inContext(err, fmt.Sprintf("connect volume %s at the iSCSI target %s", v.ID, target))
}

// logIn tries the portals of a volume in turn. dead has the driver's sessions without a connection.
func (h *host) logIn(ctx context.Context, v *driver.Volume, target string, dead []session) (err error) {
	name, err := h.initiator(ctx)
	if want := v.ISCSI.Initiator; err == nil && (name == "" || want != "" && !strings.EqualFold(want, name)) {
		err = conflict("the volume is exported to %q, and the host's initiator is %q; start the service MSiSCSI, and "+
			"attach the volume again", want, name)
	}
	if err = cmp.Or(err, h.keepsDisksOffline(ctx)); err != nil {
		return err
	}
	login := wmi.Values{"NodeAddress": target, "AuthenticationType": "NONE", "IsPersistent": false}
	if user := v.ISCSI.User; user != "" {
		login["AuthenticationType"], login["ChapUsername"] = "ONEWAYCHAP", user
		if login["ChapSecret"], err = h.password(v.ID); err != nil {
			return err
		}
	}
	if len(dead) > 0 {
		h.log.Warn("replacing an iSCSI session without a connection", "target", target)
		if err := h.disconnect(ctx, target); err != nil { // Windows refuses while a guest holds one of its disks
			h.log.Warn("dead iSCSI session kept beside the new one", "target", target, "error", err)
		}
	}
	if err := h.produce(ctx, h.targetNote(target), func(draft string) error {
		return writeFile(draft, strings.NewReader(target))
	}); err != nil {
		return err
	}
	for _, portal := range v.ISCSI.Portals {
		address, text, _ := net.SplitHostPort(portal) // the SDK has checked it
		port, _ := strconv.ParseUint(text, 10, 16)
		login["TargetPortalAddress"], login["TargetPortalPortNumber"] = address, uint16(port)
		err = h.addTarget(ctx, target, address, uint16(port))
		if err == nil {
			_, _, err = h.invoke(ctx, wmi.Storage.Class("MSFT_iSCSITarget"), "Connect", login)
		}
		if err == nil {
			break
		}
	}
	return err
}

// addTarget makes a target known to Windows. If the portal does not list it, for example because discovery
// has credentials of its own, it becomes a static target.
func (h *host) addTarget(ctx context.Context, target, address string, port uint16) error {
	if err := h.discover(ctx, address, port); err != nil {
		h.log.Info("iSCSI discovery failed, logging in without it", "portal", address, "error", err)
	}
	known, err := h.targets(ctx, target)
	if err != nil || len(known) > 0 {
		return err
	}
	return wmiError(ctx, "add a static target", wmi.Storage, h.machine.AddStaticTarget(target))
}

// discover asks a portal for its targets.
func (h *host) discover(ctx context.Context, address string, port uint16) error {
	const class = "MSFT_iSCSITargetPortal"
	unlock, err := h.locks.Lock(ctx, "portal "+address) // several targets share it
	if err != nil {
		return err
	}
	defer unlock()
	known, err := query[object](ctx, h, wmi.Storage, fmt.Sprintf(
		"SELECT * FROM %s WHERE %s AND TargetPortalPortNumber = %d", class,
		equal("TargetPortalAddress", address), port))
	if err != nil {
		return err
	}
	if len(known) > 0 {
		_, _, err = h.invoke(ctx, known[0].Path, "Update", nil)
		return err
	}
	_, _, err = h.invoke(ctx, wmi.Storage.Class(class), "New",
		wmi.Values{"TargetPortalAddress": address, "TargetPortalPortNumber": port})
	return err
}

// findLUN returns the disk of a LUN, offline for the host, or "" if Windows does not show it yet. It scans
// first, because a LUN may have grown or been given to another volume.
func (h *host) findLUN(ctx context.Context, s session, lun int) (wmi.Path, error) {
	err := retry(ctx, isNoTimeout, func() error { // scans fail under load
		_, _, err := h.invoke(ctx, wmi.Storage.Class("MSFT_StorageSetting"), "UpdateHostStorageCache", nil)
		return err
	})
	if err != nil {
		return "", err
	}
	disks, err := associated[struct {
		Path      wmi.Path `wmi:"path"`
		Number    uint32
		IsOffline bool
	}](ctx, h, s.Path, "MSFT_iSCSISessionToDisk", "MSFT_Disk")
	if err != nil {
		return "", err
	}
	units, err := query[struct{ Index uint32 }](ctx, h, wmi.CIMV2,
		fmt.Sprintf("SELECT * FROM Win32_DiskDrive WHERE SCSILogicalUnit = %d", lun))
	if err != nil {
		return "", err
	}
	for _, disk := range disks {
		if !slices.Contains(units, struct{ Index uint32 }{disk.Number}) {
			continue
		}
		method := "Refresh"
		if !disk.IsOffline {
			method = "Offline"
		}
		if _, _, err := h.invoke(ctx, disk.Path, method, nil); err != nil {
			return "", err
		}
		drives, err := list[object](ctx, h, "Msvm_DiskDrive", fmt.Sprintf("DriveNumber = %d", disk.Number))
		if len(drives) == 0 {
			return "", err
		}
		return drives[0].Path, nil
	}
	return "", nil
}

// logOut ends the driver's sessions with the targets that no record names.
func (h *host) logOut(ctx context.Context) error {
	entries, err := os.ReadDir(h.targetsDir())
	if err != nil || len(entries) == 0 {
		return err
	}
	used, err := h.usedTargets()
	if err != nil { // any target may be in use
		h.log.Warn("iSCSI sessions kept", "error", err)
		return nil
	}
	for _, e := range entries {
		file := filepath.Join(h.targetsDir(), e.Name())
		target, _ := os.ReadFile(file) // a concurrent call may have removed it
		if e.Name() != digest(string(target)) || used[string(target)] {
			continue
		}
		if err := h.logOutOf(ctx, string(target), file); err != nil {
			return inContext(err, "log out of the iSCSI target "+string(target))
		}
	}
	return nil
}

func (h *host) usedTargets() (map[string]bool, error) {
	records, err := h.readRecords()
	used := map[string]bool{}
	for _, r := range records {
		for _, d := range r.Drives {
			if d.Volume != nil && d.Volume.ISCSI != nil {
				used[strings.ToLower(d.Volume.ISCSI.IQN)] = true
			}
		}
	}
	return used, err
}

func (h *host) logOutOf(ctx context.Context, target, file string) error {
	unlock, err := h.locks.Lock(ctx, target)
	if err != nil {
		return err
	}
	defer unlock()
	if used, err := h.usedTargets(); err != nil || used[target] { // another guest has got one of its volumes
		return err
	}
	// A session stays busy for a moment after a guest has released its disk.
	if err := retry(ctx, isNoTimeout, func() error { return h.disconnect(ctx, target) }); err != nil {
		return err
	}
	return fileError(h.machine.Remove(file))
}

// disconnect ends all sessions with a target.
func (h *host) disconnect(ctx context.Context, target string) error {
	sessions, err := h.sessions(ctx, target)
	if err != nil {
		return err
	}
	for _, s := range sessions {
		t, err := first(h.targets(ctx, target))
		if err == nil {
			_, _, err = h.invoke(ctx, t.Path, "Disconnect", wmi.Values{"SessionIdentifier": s.SessionIdentifier})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keepsDisksOffline returns ErrConflict if Windows would mount the file systems of a new iSCSI disk.
func (h *host) keepsDisksOffline(ctx context.Context) error {
	const offlineShared, offlineAll = 2, 3
	out, _, err := h.invoke(ctx, wmi.Storage.Class("MSFT_StorageSetting"), "Get", nil)
	answer, err := results[struct {
		StorageSetting struct{ NewDiskPolicy uint16 }
	}](out, err)
	if policy := answer.StorageSetting.NewDiskPolicy; err == nil && policy != offlineShared && policy != offlineAll {
		return conflict("Windows brings new iSCSI disks online (want the NewDiskPolicy OfflineShared or OfflineAll)")
	}
	return err
}

// guestsWithLostDisks returns the sorted ids of the guests that are on, and have a disk that Windows has
// removed. The driver does not plug it in again: the guest's cache has writes that the volume lacks.
func (h *host) guestsWithLostDisks(ctx context.Context) (ids []string, _ error) {
	drives, err := list[device](ctx, h, deviceClass, equal("ResourceSubType", physicalDrive.subtype))
	if len(drives) == 0 {
		return nil, err
	}
	disks, err := list[object](ctx, h, "Msvm_DiskDrive")
	if err != nil {
		return nil, err
	}
	lost := slices.DeleteFunc(drives, func(d device) bool {
		return slices.ContainsFunc(disks, func(disk object) bool { return d.names(disk.Path) })
	})
	if len(lost) == 0 {
		return nil, nil
	}
	vms, err := h.findAll(ctx)
	for id, v := range vms {
		owns := func(d device) bool { return strings.HasPrefix(d.InstanceID, v.setting.InstanceID) }
		if v.EnabledState != off && v.EnabledState != saved && slices.ContainsFunc(lost, owns) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids, err
}
