package instances

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// MetadataOptions say how the metadata service answers an instance's guest. The zero value is the default.
type MetadataOptions struct {
	TokensRequired bool `codec:"req,omitempty"`
	Disabled       bool `codec:"off,omitempty"`
	HopLimit       int  `codec:"hops,omitempty"` // of the answer with a token: 1 to 64; 0 is 64
	Tags           bool `codec:"tags,omitempty"` // the guest reads its EC2 tags
	NoIPv6         bool `codec:"no6,omitempty"`
	// Key signs the guest's tokens. It is constant, and set by Compute.
	Key []byte `codec:"key,omitempty" json:"-"`
}

// Restricts reports whether a guest that sends no token gets nothing.
func (o MetadataOptions) Restricts() bool { return o.TokensRequired || o.Disabled }

// GuestOptions returns the instance's MetadataOptions, or the default.
func (i *Instance) GuestOptions() MetadataOptions {
	if i.MetadataOptions == nil {
		return MetadataOptions{}
	}
	return *i.MetadataOptions
}

// MetadataOptionsRequest replaces the options of an instance, but keeps a Key that it has. It is KindConflict for a
// locked instance, and structs.IsChanged unless the instance has the ModifyIndex IfIndex.
type MetadataOptionsRequest struct {
	IfIndex uint64             `codec:"if"`
	Admin   bool               `codec:"adm"` // passes the lock
	ID      structs.InstanceID `codec:"id"`
	Options MetadataOptions    `codec:"o"`
	Now     structs.Time       `codec:"now"`
}
