package nbd

import (
	"fmt"
	"maps"
	"strings"
	"syscall"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/qmp"
)

// A running guest can have the files behind an NBD disk in place of the export. Their top node gets the name of
// libvirt's NBD node, so that libvirt goes on working with the disk. A name is free only while the disk is on another
// node, the wall. That fails all requests, so a guest that runs on it is paused and loses nothing.

const wallPrefix = "wall-"

// Disk is an NBD disk in the live XML of a guest. Each of its methods completes what an interrupted one has begun.
type Disk struct {
	m     qmp.Monitor
	xml   *libvirtxml.DomainDisk
	nodes map[string]qmp.Node // as of Inspect, and without those that were deleted since

	format, storage, wall string // names of nodes
}

// Inspect reads the nodes of a disk.
func Inspect(m qmp.Monitor, disk *libvirtxml.DomainDisk) (*Disk, error) {
	nodes, err := m.Nodes()
	d := &Disk{m: m, xml: disk, nodes: nodes}
	d.format, d.storage = qmp.NodeNames(disk)
	d.wall = wallPrefix + d.storage
	return d, err
}

func (d *Disk) has(node string) bool { return d.nodes[node].Name != "" }

// HasWall reports whether a change of the disk's path has begun and not ended.
func (d *Disk) HasWall() bool { return d.has(d.wall) }

// HasFiles reports whether QEMU has files open in place of the export.
func (d *Disk) HasFiles() bool { return IsFiles(d.nodes[d.storage]) }

// IsFiles reports whether what has the name of a disk's NBD node is the top of files.
func IsFiles(n qmp.Node) bool { return n.Driver == "raw" || n.Driver == "qcow2" }

// HasExport reports whether QEMU has the export open.
func (d *Disk) HasExport() bool { return d.nodes[d.storage].Driver == "nbd" }

// AddWall changes nothing for the guest.
func (d *Disk) AddWall() error {
	if d.HasWall() {
		return nil
	}
	var rules []qmp.Object
	for _, kind := range []string{"read", "write", "write-zeroes", "discard"} {
		rules = append(rules,
			qmp.Object{"event": "none", "iotype": kind, "errno": int(syscall.EIO), "immediately": true})
	}
	present := d.nodes[d.storage]
	options := sharedOptions(d.xml, d.wall, present)
	options["driver"], options["inject-error"] = "blkdebug", rules
	options["image"] = qmp.Object{"driver": "null-co", "size": present.Image.Size}
	if err := d.m.Execute("blockdev-add", options, nil); err != nil {
		return err
	}
	present.Name = d.wall
	d.nodes[d.wall] = present
	return nil
}

// Flush writes what QEMU has cached of the files. Pausing and closing do so too, but hide a failure.
func (d *Disk) Flush() error {
	if !d.HasFiles() {
		return nil
	}
	options := d.topOptions(d.nodes[d.storage].Driver, d.nodes[d.storage])
	options["file"] = d.child("file")
	if options["driver"] == "qcow2" {
		options["backing"] = nil
		if d.has(d.child("below")) {
			options["backing"] = d.child("below")
		}
	}
	return d.m.Execute("blockdev-reopen", qmp.Object{"options": []qmp.Object{options}}, nil)
}

// Close moves the disk of a paused guest to its wall, and closes the export or the flushed files.
func (d *Disk) Close() error {
	if err := d.moveTo(d.wall); err != nil || !d.has(d.storage) {
		return err
	}
	if err := d.m.Execute("blockdev-del", qmp.Object{"node-name": d.storage}, nil); err != nil {
		return err
	}
	delete(d.nodes, d.storage)
	return nil
}

// OpenExport opens the export for a closed disk. Its server must be there.
func (d *Disk) OpenExport(reconnectDelay int) error {
	err := d.m.Execute("blockdev-add", storageOptions(d.xml, d.storage, d.nodes[d.wall], reconnectDelay), nil)
	if err != nil {
		return err
	}
	return d.m.Execute("block-set-write-threshold", qmp.Object{"node-name": d.storage, "write-threshold": patched}, nil)
}

// Layer is a file of which QEMU has a descriptor.
type Layer struct {
	Format string
	FDSet  int
}

// OpenFiles opens layers for a closed disk, the top one last. Only that is locked: the store merges into the others.
func (d *Disk) OpenFiles(layers []Layer, directIO, nativeAIO bool) error {
	var below qmp.Object
	for i, l := range layers {
		file := qmp.Object{"driver": "file", "filename": fmt.Sprint("/dev/fdset/", l.FDSet), "locking": "on",
			"cache": qmp.Object{"direct": directIO}, "discard": "unmap", "auto-read-only": false}
		if nativeAIO {
			file["aio"] = "native"
		}
		options := layerOptions(l.Format)
		if i == len(layers)-1 {
			options, file["node-name"] = d.topOptions(l.Format, d.nodes[d.wall]), d.child("file")
		} else {
			options["read-only"], file["locking"] = true, "off"
		}
		if i == len(layers)-2 {
			options["node-name"] = d.child("below")
		}
		options["file"] = file
		if l.Format == "qcow2" {
			options["backing"] = below
		}
		below = options
	}
	return d.m.Execute("blockdev-add", below, nil)
}

// Use moves the disk of a paused guest to what is open, and removes its wall.
func (d *Disk) Use() error {
	if err := d.moveTo(d.storage); err != nil {
		return err
	}
	return d.m.Execute("blockdev-del", qmp.Object{"node-name": d.wall}, nil)
}

// child names a child of the top layer, which a reopen must repeat.
func (d *Disk) child(role string) string { return d.storage + "." + role }

func layerOptions(format string) qmp.Object {
	if format == "qcow2" {
		return qmp.Object{"driver": format, "l2-cache-entry-size": 4096}
	}
	return qmp.Object{"driver": format}
}

func (d *Disk) topOptions(format string, like qmp.Node) qmp.Object {
	options := sharedOptions(d.xml, d.storage, like)
	maps.Copy(options, layerOptions(format))
	return options
}

// moveTo puts a node below the disk's format node, or without one below its device.
func (d *Disk) moveTo(node string) error {
	if !d.has(d.format) {
		drive := qmp.Object{"path": "/machine/peripheral/" + d.xml.Alias.Name + "/virtio-backend", "property": "drive"}
		var present string
		// QEMU aborts if a device is given the node that it has.
		if err := d.m.Execute("qom-get", drive, &present); err != nil || present == node {
			return err
		}
		drive["value"] = node
		return d.m.Execute("qom-set", drive, nil)
	}
	top, err := formatOptions(d.m, d.xml, d.nodes[d.format])
	if err != nil {
		return err
	}
	top["file"] = node
	return d.m.Execute("blockdev-reopen", qmp.Object{"options": []qmp.Object{top}}, nil)
}

// RemoveWalls removes the walls of all but the disks that a guest still has.
func RemoveWalls(m qmp.Monitor, disks []libvirtxml.DomainDisk) error {
	nodes, err := m.Nodes()
	for i := range disks {
		_, storage := qmp.NodeNames(&disks[i])
		delete(nodes, wallPrefix+storage)
	}
	for name := range nodes {
		if strings.HasPrefix(name, wallPrefix) && err == nil {
			err = m.Execute("blockdev-del", qmp.Object{"node-name": name}, nil)
		}
	}
	return err
}
