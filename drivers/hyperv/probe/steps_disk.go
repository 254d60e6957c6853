package probe

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

const sharingViolation = jobFailed + " with 0x80070020"

// attach returns a step that gives a new VM a file as its disk.
func attach(name, assumed string, file func(*prober) string) step {
	return step{name, assumed, func(p *prober) string {
		v := p.newVM(2)
		return v.insert(v.drive(), file(p))
	}}
}

var diskSteps = []step{
	{"create a dynamic disk", done, func(p *prober) string { return p.create(p.newFile(), "") }},
	{"create a differencing disk", done, func(p *prober) string { return p.create(p.newFile(), p.newDisk("")) }},
	{"create a disk twice", jobFailed + " with 0x80070050", func(p *prober) string {
		return p.create(p.newDisk(""), "")
	}},
	{"create a VHDX with the extension .vhd", badParameter, func(p *prober) string {
		return p.create(strings.TrimSuffix(p.newFile(), "x"), "")
	}},
	{"grow a differencing disk", done, func(p *prober) string {
		return p.resize(p.newDisk(p.newDisk("")), 2*diskSize)
	}},
	{"shrink an empty disk", badParameter, func(p *prober) string { return p.resize(p.newDisk(""), diskSize/2) }},
	{"convert a chain", done, func(p *prober) string { return p.convert(p.newDisk(p.newDisk(""))) }},
	attach("add a disk", done, func(p *prober) string { return p.newDisk("") }),
	attach("add a missing disk", jobFailed+" with 0x80070002", (*prober).newFile),
	attach("add a file that is no disk", jobFailed+" with 0xC03A0005", func(p *prober) string {
		path := p.newFile()
		p.check(os.WriteFile(path, make([]byte, 1<<20), 0o600))
		return path
	}),
	{"add a disk without a drive", badParameter, func(p *prober) string {
		v := p.newVM(2)
		return v.insert(v.added(scsi, identifier()), p.newDisk(""))
	}},
	{"add a second disk to a drive", badParameter, func(p *prober) string {
		v := p.withDisk(p.newDisk(""))
		return v.insert(v.part(diskDrive).Path, p.newDisk(""))
	}},
	{"add a SCSI disk while running", done, func(p *prober) string {
		v := p.newVM(2)
		drive := v.drive()
		return v.in(running).insert(drive, p.newDisk(""))
	}},
	{"remove a drive with its disk", badState, func(p *prober) string {
		v := p.withDisk(p.newDisk(""))
		return v.remove(v.part(diskDrive).Path)
	}},
	{"grow a SCSI disk while running", done, func(p *prober) string {
		disk := p.newDisk("")
		p.withDisk(disk).in(running)
		return p.resize(disk, 2*diskSize)
	}},
	{"grow an IDE disk while running", sharingViolation, func(p *prober) string {
		v, disk := p.newVM(1), p.newDisk("")
		v.must(v.insert(v.added(diskDrive, slot(v.part(ide).Path, 0)), disk))
		v.in(running)
		return p.resize(disk, 2*diskSize)
	}},
	{"start two VMs with one disk", sharingViolation, func(p *prober) string {
		disk := p.newDisk("")
		second := p.withDisk(disk)
		p.withDisk(disk).in(running)
		return second.request(running)
	}},
	{"the disk of a running VM is locked", "yes", func(p *prober) string {
		disk := p.newDisk("")
		p.withDisk(disk).in(running)
		return yesNo(errors.Is(p.machine.Remove(disk), wmi.ErrInUse))
	}},
	{"start after the parent was replaced", jobFailed, func(p *prober) string {
		parent := p.newDisk("")
		v := p.withDisk(p.newDisk(parent))
		p.check(p.machine.Rename(p.newDisk(""), parent))
		return v.request(running)
	}},
	{"start after child and parent moved together", done, func(p *prober) string {
		from, to := filepath.Join(p.dir, "from"), filepath.Join(p.dir, "to")
		parent, child := filepath.Join("images", "parent.vhdx"), filepath.Join("instance", "child.vhdx")
		for _, file := range []string{parent, child} {
			p.check(os.MkdirAll(filepath.Dir(filepath.Join(from, file)), 0o700))
		}
		p.must(p.create(filepath.Join(from, parent), ""))
		p.must(p.create(filepath.Join(from, child), filepath.Join(from, parent)))
		p.check(p.machine.Rename(from, to))
		v := p.newVM(2)
		return then(v.insert(v.drive(), filepath.Join(to, child)), func() string { return v.request(running) })
	}},
	{"the disk outlasts its VM", "yes", func(p *prober) string {
		disk := p.newDisk("")
		p.must(p.withDisk(disk).destroy())
		return yesNo(exists(disk))
	}},
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Values of UserSnapshotType.
const (
	noCheckpoints        = 2
	productionOrStandard = 3
	productionOnly       = 4
)

// checkpoint returns a step that takes a checkpoint of a running VM.
func checkpoint(name, assumed string, policy uint16) step {
	return step{name, assumed, func(p *prober) string {
		return p.wait(p.withDisk(p.newDisk("")).in(running).beginCheckpoint(policy))
	}}
}

// afterCheckpoint returns a step that begins with a running VM, its disk, and the finished job of a
// checkpoint.
func afterCheckpoint(name, assumed string, run func(v *vm, disk string, job wmi.Path) string) step {
	return step{name, assumed, func(p *prober) string {
		disk := p.newDisk("")
		v := p.withDisk(disk).in(running)
		a := v.beginCheckpoint(productionOrStandard)
		p.must(p.wait(a))
		return run(v, disk, a.job())
	}}
}

var checkpointSteps = []step{
	checkpoint("checkpoint without a guest", done, productionOrStandard),
	checkpoint("checkpoint while they are disabled", jobFailed, noCheckpoints),
	{"production checkpoint without a guest", jobFailed, func(p *prober) string {
		return p.wait(p.newVM(2).in(running).beginCheckpoint(productionOnly))
	}},
	afterCheckpoint("the job leads to its checkpoint", "yes", func(v *vm, _ string, job wmi.Path) string {
		return yesNo(len(v.associated(job, "Msvm_AffectedJobElement", settingsClass)) == 1)
	}),
	afterCheckpoint("the disk after a checkpoint", ".avhdx", func(v *vm, _ string, _ wmi.Path) string {
		return strings.ToLower(filepath.Ext(first(v.part(hardDisk), "HostResource")))
	}),
	afterCheckpoint("convert the disk of a checkpoint", done, func(v *vm, disk string, _ wmi.Path) string {
		return v.convert(disk)
	}),
	afterCheckpoint("the old disk is back when the merge has ended", "yes", (*vm).merge),
}

func (v *vm) merge(disk string, _ wmi.Path) string {
	const mergingDisks = uint64(32772)
	overlay := first(v.part(hardDisk), "HostResource")
	taken := v.one(wmi.Virtualization, "SELECT * FROM "+settingsClass+" WHERE VirtualSystemIdentifier = "+
		wmi.Quote(v.id)+" AND VirtualSystemType = 'Microsoft:Hyper-V:Snapshot:Realized'")
	return then(v.call(snapshots, "DestroySnapshot", wmi.Values{"AffectedSnapshot": taken.Path}), func() string {
		for slices.Contains(list(v.get(v.path), "OperationalStatus"), any(mergingDisks)) {
			if !v.pause() {
				return "merge did not end"
			}
		}
		// Windows can spell the directory differently.
		back := strings.EqualFold(filepath.Base(first(v.part(hardDisk), "HostResource")), filepath.Base(disk))
		return yesNo(back && !exists(overlay))
	})
}
