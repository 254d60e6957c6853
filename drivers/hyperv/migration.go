package hyperv

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// A live migration has two parts. The source first makes a planned virtual machine on the destination,
// which gives it its own CDs, iSCSI disks and switches. Then Hyper-V moves the local disks and the memory
// into it. This file has the source's side, and migration_destination.go the other.

const migrationJobClass = "Msvm_MigrationJob"

// Values of MigrationType.
const (
	migrateStaged      = uint16(32770)
	migrateWithStorage = uint16(32771)
)

// handshake is the data of the checks. Hosts of neighbouring releases exchange it, so fields are only added.
type handshake struct {
	// The destination says where the guest goes.
	Host      string   `json:"hyperv_host"`
	Addresses []string `json:"addresses"`
	Folder    string   `json:"folder"`
	// SetsFolder says that the destination gives the planned virtual machine that folder by itself.
	SetsFolder bool `json:"sets_folder,omitempty"`
	// The source adds what it is.
	Record        *record `json:"record,omitempty"`
	Compatibility []byte  `json:"compatibility,omitempty"`
	// NotPlanned is why Hyper-V has not made the planned virtual machine. That may be because an earlier
	// attempt has, which only the destination can see.
	NotPlanned string `json:"not_planned,omitempty"`
}

func handshakeOf(req *driver.MigrateRequest) (*handshake, error) {
	k := &handshake{}
	if json.Unmarshal(req.CheckData, k) != nil || k.Host == "" {
		return nil, invalid("the other host of the migration does not run Hyper-V")
	}
	return k, nil
}

// verdict turns a check's ErrConflict or ErrInvalid into its refusal.
func verdict(k *handshake, err error) (*driver.MigrateCheck, error) {
	if errors.Is(err, driver.ErrConflict) || errors.Is(err, driver.ErrInvalid) {
		return &driver.MigrateCheck{Reason: err.Error()}, nil
	}
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(k)
	return &driver.MigrateCheck{OK: true, Data: data}, err
}

// migrates returns ErrConflict unless the host is set up for live migration.
func (h *host) migrates(ctx context.Context) error {
	const kerberos = 1
	s, err := first(list[struct {
		EnableVirtualSystemMigration bool
		AuthenticationType           uint32
	}](ctx, h, "Msvm_VirtualSystemMigrationServiceSettingData"))
	switch {
	case err != nil:
		return err
	case !s.EnableVirtualSystemMigration:
		return conflict("live migration is switched off in Hyper-V")
	case s.AuthenticationType != kerberos:
		return conflict("Hyper-V authenticates live migrations by CredSSP, which a service cannot use (want Kerberos)")
	}
	_, err = h.computerAccount(ctx)
	return err
}

// computerAccount returns the account with which SYSTEM acts on other hosts, or ErrConflict without a domain.
func (h *host) computerAccount(ctx context.Context) (string, error) {
	c, err := first(query[struct {
		Name, Domain string
		PartOfDomain bool
	}](ctx, h, wmi.CIMV2, "SELECT Name, Domain, PartOfDomain FROM Win32_ComputerSystem"))
	if err != nil {
		return "", err
	}
	if !c.PartOfDomain {
		return "", conflict("the host is in no domain, which live migration needs for Kerberos")
	}
	return c.Domain + `\` + c.Name + "$", nil
}

// admitCommand returns the command that puts an account into Hyper-V Administrators, in any language.
func admitCommand(account string) string {
	return "Add-LocalGroupMember -SID S-1-5-32-578 -Member '" + account + "'"
}

const needsDelegation = "let the hosts delegate cifs and Microsoft Virtual System Migration Service to each " +
	"other, with any authentication protocol"

// denied matches the codes for missing rights, and for missing or unknown credentials.
var denied = lazyregexp.New(`(?i)0x80070005|0x8009030[DE]|code 32769`)

// explainDenial returns the text of a migration's error, with the cure if the destination has denied access.
func (h *host) explainDenial(ctx context.Context, failure error) string {
	if !denied.MatchString(failure.Error()) {
		return failure.Error()
	}
	account, _ := h.computerAccount(ctx) // the cure helps without it, too
	return fmt.Sprintf("%v; give the source's service rights on the destination (for SYSTEM: %s), and %s", failure,
		admitCommand(cmp.Or(account, `DOMAIN\SOURCE$`)), needsDelegation)
}

// CheckMigrateSource implements driver.Driver. It makes the planned virtual machine.
func (d *Driver) CheckMigrateSource(ctx context.Context,
	req *driver.MigrateRequest) (check *driver.MigrateCheck, err error) {
	err = d.with(ctx, req.InstanceRef, method{name: "check-source"}, func(g *guest) error {
		k, err := handshakeOf(req)
		if err == nil {
			err = g.checkSource(ctx, k)
		}
		check, err = verdict(k, err)
		return err
	})
	return check, err
}

func (g *guest) checkSource(ctx context.Context, k *handshake) error {
	if g.record.Rescue != nil {
		return conflict("instance %s is in rescue", g.id)
	}
	if err := cmp.Or(g.isOn(), inContext(g.migrates(ctx), "source")); err != nil {
		return err
	}
	if err := g.withoutCheckpoints(ctx); err != nil {
		return err
	}
	out, err := results[struct{ CompatibilityInfo []byte }](g.ask(ctx, migrationService, "GetSystemCompatibilityInfo",
		wmi.Values{"ComputerSystem": g.vm.Path}))
	if err != nil {
		return err
	}
	k.Record, k.Compatibility = g.record, out.CompatibilityInfo
	for range 2 {
		if err = g.do(ctx, migrationService, "MigrateVirtualSystemToHost", g.moveTo(k, migrateStaged)); err == nil {
			k.NotPlanned = ""
			return nil
		}
		k.NotPlanned = cmp.Or(k.NotPlanned, g.explainDenial(ctx, err))
		if err := poll(ctx, func() (bool, error) {
			jobs, err := g.jobsOf(ctx, g.vm)
			return len(jobs) == 0, err
		}); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// moveTo returns the arguments of a migration.
func (g *guest) moveTo(k *handshake, kind uint16) wmi.Values {
	const tcpTransport = uint16(5)
	how := wmi.Values{"MigrationType": kind, "TransportType": tcpTransport, "DestinationIPAddressList": k.Addresses}
	if kind != migrateStaged {
		how["DestinationPlannedVirtualSystemId"] = g.vm.guid()
	}
	args := wmi.Values{"ComputerSystem": g.vm.Path, "DestinationHost": k.Host,
		"MigrationSettingData": wmi.Settings{Class: "Msvm_VirtualSystemMigrationSettingData", Values: how}}
	if kind != migrateStaged || !k.SetsFolder {
		args["NewSystemSettingData"] = g.vm.setting.changed(dataRoots(k.Folder))
	}
	return args
}

// migration returns the unfinished migration job of the virtual machine, or nil.
func (g *guest) migration(ctx context.Context) (*job, error) {
	jobs, err := g.jobsOf(ctx, g.vm)
	for i := range jobs {
		if jobs[i].Class == migrationJobClass {
			return &jobs[i], nil
		}
	}
	return nil, err
}

// LiveMigrate implements driver.Driver. A repetition follows the migration that is under way. Hyper-V
// reports a percentage only, which is shown as a part of the memory.
func (d *Driver) LiveMigrate(ctx context.Context, req *driver.MigrateRequest) (<-chan *driver.MigrateProgress, error) {
	progress := make(chan *driver.MigrateProgress, 1)
	err := d.with(ctx, req.InstanceRef, method{name: "migrate", undefined: true, joins: true}, func(g *guest) error {
		if g.vm == nil {
			return cmp.Or(g.leave(ctx), notFound(g.id))
		}
		k, err := handshakeOf(req)
		if err != nil {
			return err
		}
		j, err := g.migration(ctx)
		if err != nil {
			return err
		}
		if j != nil {
			go g.follow(ctx, j.Path, nil, progress)
			return nil
		}
		args, err := g.beginMigration(ctx, k)
		if err != nil {
			return err
		}
		service, err := g.service(ctx, migrationService)
		if err != nil {
			return err
		}
		_, path, err := g.invoke(ctx, service, "MigrateVirtualSystemToHost", args)
		go g.follow(ctx, path, err, progress) // after an error the migration may have begun all the same
		return nil
	})
	if err != nil {
		return nil, err
	}
	return progress, nil
}

func (g *guest) beginMigration(ctx context.Context, k *handshake) (wmi.Values, error) {
	if err := g.isOn(); err != nil {
		return nil, err
	}
	s, err := g.readStorage(ctx)
	if err != nil {
		return nil, err
	}
	var disks []wmi.Settings
	for _, d := range g.record.Drives {
		if d.File == "" || d.CD {
			continue
		}
		b := s.bays[d.place]
		if b == nil || b.medium == nil {
			return nil, unavailable("the virtual machine of instance %s lacks its %s disk", g.id, d.Role)
		}
		moved := b.medium.Settings() // all of them, because Hyper-V may replace those of the disk by these
		moved.Values["HostResource"] = []string{filepath.Join(k.Folder, d.File)}
		disks = append(disks, moved)
	}
	args := g.moveTo(k, migrateWithStorage)
	if len(disks) > 0 {
		args["NewResourceSettingData"] = disks
	}
	return args, g.update(func(r *record) { r.Moving = true })
}

// follow reports a migration until it has ended. Where the virtual machine is then decides the result:
// a job and its answers can be lost. path is "" if the job is not known, and failure may say why.
func (g *guest) follow(ctx context.Context, path wmi.Path, failure error, progress chan<- *driver.MigrateProgress) {
	defer close(progress)
	total := int64(g.record.Hardware.MemoryMiB) << 20
	send := func(p *driver.MigrateProgress) {
		select {
		case progress <- p:
		case <-ctx.Done():
		}
	}
	_ = poll(ctx, func() (bool, error) { // it ends only with ctx
		if path != "" {
			j, err := g.job(ctx, path)
			if err == nil && !j.ended() {
				send(&driver.MigrateProgress{MemoryTotal: total,
					MemoryRemaining: total * int64(100-min(j.PercentComplete, 100)) / 100})
				return false, nil
			}
			if failure = err; err == nil {
				failure = j.failure("the live migration")
			}
		}
		var gone bool
		var err error
		if path, gone, err = g.whereabouts(ctx); err != nil || path != "" {
			return false, nil
		}
		done := &driver.MigrateProgress{Done: true}
		if !gone {
			done.Err = cmp.Or(failure, unavailable("the virtual machine has stayed on the source")).Error()
		}
		send(done)
		return true, nil
	})
}

// whereabouts returns the job of a migration that goes on, or else whether the guest has left the host.
func (g *guest) whereabouts(ctx context.Context) (path wmi.Path, gone bool, _ error) {
	unlock, err := g.locks.Lock(ctx, g.id)
	if err != nil {
		return "", false, err
	}
	defer unlock()
	now, err := g.look(ctx, g.id)
	if err != nil {
		return "", false, err
	}
	if now.vm == nil {
		return "", true, now.leave(ctx)
	}
	j, err := now.migration(ctx)
	if j != nil {
		return j.Path, false, nil
	}
	if err == nil && now.record != nil {
		err = now.update(func(r *record) { r.Moving = false })
	}
	return "", false, err
}

// leave removes the folder of a guest that has migrated away. Hyper-V has taken its disks along: one that
// is still here stays until Destroy.
func (g *guest) leave(ctx context.Context) error {
	if g.record == nil || !g.record.Moving {
		return g.logOut(ctx)
	}
	if expected, err := g.settingsOf(ctx, g.id, planned); err != nil || len(expected) > 0 { // this is its destination
		return err
	}
	return g.forget(ctx, g.record.drive(func(d drive) bool {
		return d.File != "" && !d.CD && exists(g.file(d.File))
	}) == nil)
}

// AbortMigration implements driver.Driver.
func (d *Driver) AbortMigration(ctx context.Context, ref *driver.InstanceRef) error {
	return d.with(ctx, *ref, method{name: "abort-migration", undefined: true, joins: true}, func(g *guest) error {
		if g.vm == nil {
			return cmp.Or(g.leave(ctx), notFound(g.id))
		}
		j, err := g.migration(ctx)
		if j == nil {
			return cmp.Or(err, conflict("instance %s is not being migrated", g.id))
		}
		g.terminate(ctx, *j)
		return nil
	})
}
