package nbd

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/qmp"
)

// patched is the write threshold that marks a node with a reconnect delay. QEMU does not report the
// delay, and the mark ends with the node. No write reaches that offset.
const patched = 1 << 62

// sparePrefix begins the name of the node that serves a disk while libvirt's is replaced.
const sparePrefix = "spare-"

// ExportOf returns the export behind a disk, and false for another kind of disk.
func ExportOf(disk *libvirtxml.DomainDisk) (Export, bool) {
	if disk.Source == nil || disk.Source.Network == nil {
		return Export{}, false
	}
	source := disk.Source.Network
	if source.Protocol != "nbd" || len(source.Hosts) != 1 {
		return Export{}, false
	}
	server := source.Hosts[0]
	if server.Socket != "" {
		return Export{Network: "unix", Address: server.Socket, Name: source.Name}, true
	}
	return Export{Network: "tcp", Address: net.JoinHostPort(server.Name, server.Port), Name: source.Name}, true
}

// NeedsDelay reports whether a disk is on NBD and libvirt has given it no reconnect delay.
func NeedsDelay(disk *libvirtxml.DomainDisk) bool {
	_, ok := ExportOf(disk)
	return ok && disk.Source.Network.Reconnect == nil
}

// SetDelay makes the requests of a running guest to an NBD disk wait for so many seconds when the
// server is away. disk is from the guest's live XML, and its server must be there.
//
// QEMU cannot change the delay of a node. So the disk moves to a spare node, libvirt's node is made
// anew under its name, and the disk moves back. A repetition completes a call that was interrupted
// at any step, and does nothing after one that was not. A disk without a format node cannot move,
// and stays as it is: its guest has migrated from an old libvirt to a new one.
func SetDelay(m qmp.Monitor, disk *libvirtxml.DomainDisk, seconds int) error {
	nodes, err := m.Nodes()
	if err != nil {
		return err
	}
	format, storage := qmp.NodeNames(disk)
	spare := sparePrefix + format
	if nodes[storage].WriteThreshold == patched || nodes[format].Name == "" {
		return nil
	}
	top, err := formatOptions(m, disk, nodes[format])
	if err != nil {
		return err
	}
	// The first error ends the sequence.
	run := func(command string, arguments qmp.Object) {
		if err == nil {
			err = m.Execute(command, arguments, nil)
		}
	}
	moveTo := func(name string) {
		top["file"] = name
		run("blockdev-reopen", qmp.Object{"options": []qmp.Object{top}})
	}
	if nodes[spare].Name == "" {
		run("blockdev-add", storageOptions(disk, spare, nodes[format], seconds))
	}
	moveTo(spare)
	if nodes[storage].Name != "" {
		run("blockdev-del", qmp.Object{"node-name": storage})
	}
	run("blockdev-add", storageOptions(disk, storage, nodes[format], seconds))
	moveTo(storage)
	run("blockdev-del", qmp.Object{"node-name": spare})
	run("block-set-write-threshold", qmp.Object{"node-name": storage, "write-threshold": patched})
	return err
}

// RemoveSpares closes the connections that an interrupted SetDelay has left to disks that are gone.
func RemoveSpares(m qmp.Monitor) error {
	nodes, err := m.Nodes()
	for name := range nodes {
		if format, ok := strings.CutPrefix(name, sparePrefix); ok && nodes[format].Name == "" && err == nil {
			err = m.Execute("blockdev-del", qmp.Object{"node-name": name}, nil)
		}
	}
	return err
}

// formatOptions repeats the options of a disk's upper node, because a reopen resets those that it
// lacks.
func formatOptions(m qmp.Monitor, disk *libvirtxml.DomainDisk, node qmp.Node) (qmp.Object, error) {
	options := sharedOptions(disk, node.Name, node)
	options["driver"] = node.Driver
	if node.Driver != "luks" {
		return options, nil
	}
	var objects []struct{ Name string }
	if err := m.Execute("qom-list", qmp.Object{"path": "/objects"}, &objects); err != nil {
		return nil, err
	}
	i := slices.IndexFunc(objects, func(o struct{ Name string }) bool {
		return strings.HasPrefix(o.Name, node.Name+"-encryption-secret")
	})
	if i < 0 {
		return nil, fmt.Errorf("QEMU has no secret for the encrypted disk %s", disk.Target.Dev)
	}
	options["key-secret"] = objects[i].Name
	return options, nil
}

func storageOptions(disk *libvirtxml.DomainDisk, name string, format qmp.Node, seconds int) qmp.Object {
	source := disk.Source.Network
	server := qmp.Object{"type": "unix", "path": source.Hosts[0].Socket}
	if source.Hosts[0].Socket == "" {
		server = qmp.Object{"type": "inet", "host": source.Hosts[0].Name, "port": source.Hosts[0].Port}
	}
	options := sharedOptions(disk, name, format)
	options["driver"], options["server"], options["export"] = "nbd", server, source.Name
	options["reconnect-delay"] = seconds
	return options
}

// sharedOptions returns the options that both nodes of a disk have.
func sharedOptions(disk *libvirtxml.DomainDisk, name string, format qmp.Node) qmp.Object {
	options := qmp.Object{"node-name": name, "read-only": format.ReadOnly,
		"cache": qmp.Object{"direct": format.Cache.Direct, "no-flush": format.Cache.NoFlush}}
	if disk.Driver.Discard != "" {
		options["discard"] = disk.Driver.Discard
	}
	return options
}
