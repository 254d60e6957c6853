// Package qmp sends commands to the monitor of a guest's QEMU, for what libvirt has no call for.
package qmp

import (
	"encoding/json"
	"fmt"

	"libvirt.org/go/libvirtxml"
)

// Monitor sends one command in JSON to QEMU and returns the answer.
type Monitor func(command string) (string, error)

// Object is a JSON object of arguments.
type Object = map[string]any

// Execute runs a command, and decodes what it returns into result unless that is nil.
func (m Monitor) Execute(command string, arguments Object, result any) error {
	request, err := json.Marshal(Object{"execute": command, "arguments": arguments})
	if err != nil {
		return err
	}
	text, err := m(string(request))
	if err != nil {
		return err
	}
	answer := struct {
		Return any
		Error  *struct{ Desc string }
	}{Return: result}
	if err := json.Unmarshal([]byte(text), &answer); err != nil {
		return fmt.Errorf("QEMU's answer to %s is not understood: %w", command, err)
	}
	if answer.Error != nil {
		return fmt.Errorf("QEMU refused %s: %s", command, answer.Error.Desc)
	}
	return nil
}

// Major returns the major version of the running QEMU, which may be older than the installed one.
func (m Monitor) Major() (uint64, error) {
	var version struct{ QEMU struct{ Major uint64 } }
	err := m.Execute("query-version", Object{}, &version)
	return version.QEMU.Major, err
}

// Node is a node of QEMU's block layer.
type Node struct {
	Name           string `json:"node-name"`
	Driver         string `json:"drv"`
	ReadOnly       bool   `json:"ro"`
	WriteThreshold int64  `json:"write_threshold"`
	Cache          struct {
		Direct  bool `json:"direct"`
		NoFlush bool `json:"no-flush"`
	} `json:"cache"`
	Image struct {
		Size   int64 `json:"virtual-size"`
		Format struct {
			Data struct {
				// HeaderBytes is the size of the header of a LUKS node.
				HeaderBytes int64 `json:"payload-offset"`
			} `json:"data"`
		} `json:"format-specific"`
	} `json:"image"`
}

// Nodes returns the block nodes by name.
func (m Monitor) Nodes() (map[string]Node, error) {
	var list []Node
	err := m.Execute("query-named-block-nodes", Object{"flat": true}, &list)
	nodes := map[string]Node{}
	for _, node := range list {
		nodes[node.Name] = node
	}
	return nodes, err
}

// NodeNames returns libvirt's names for the two nodes of a disk in the live XML of a guest. Since
// libvirt 10, a raw disk has no format node.
func NodeNames(disk *libvirtxml.DomainDisk) (format, storage string) {
	return fmt.Sprintf("libvirt-%d-format", disk.Source.Index), fmt.Sprintf("libvirt-%d-storage", disk.Source.Index)
}

// Read reads the first sector of a node and drops it. It reports no error of the storage.
func (m Monitor) Read(node string) error {
	return m.Execute("human-monitor-command", Object{"command-line": "qemu-io " + node + ` "read -q 0 512"`}, nil)
}
