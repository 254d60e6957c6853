package domain

import (
	"strings"

	"libvirt.org/go/libvirtxml"
)

// PoolPrefix begins the Path of a disk in Ceph. POOL/IMAGE follows.
const PoolPrefix = "rbd:"

// Pool says how a host reaches the local disks of an instance in Ceph.
type Pool struct {
	Name, ConfigFile, User string
	Secret                 string // the UUID of libvirt's secret with the user's key
}

// NewPool returns the Pool for an instance.
func NewPool(instanceID, name, configFile, user string) *Pool {
	return &Pool{Name: name, ConfigFile: configFile, User: user, Secret: secretUUID(instanceID, ownSecrets, secretCeph)}
}

// PoolSecret returns the secret that the Pool of an instance names.
func PoolSecret(instanceID string, key []byte) Secret {
	return newSecret(instanceID, ownSecrets, secretCeph, key)
}

// Image returns the name of a disk in its Pool.
func (d *Disk) Image() string { return strings.TrimPrefix(d.Path, PoolPrefix+d.Pool.Name+"/") }

// IsFile reports whether the disk is a file of the host.
func (d *Disk) IsFile() bool { return !d.Block && d.Pool == nil }

func (d *Disk) poolSource() *libvirtxml.DomainDiskSource {
	return &libvirtxml.DomainDiskSource{Network: &libvirtxml.DomainDiskSourceNetwork{Protocol: "rbd",
		Name:   strings.TrimPrefix(d.Path, PoolPrefix),
		Config: &libvirtxml.DomainDiskSourceNetworkConfig{File: d.Pool.ConfigFile},
		Auth: &libvirtxml.DomainDiskAuth{Username: d.Pool.User,
			Secret: &libvirtxml.DomainDiskSecret{Type: secretCeph, UUID: d.Pool.Secret}}}}
}
