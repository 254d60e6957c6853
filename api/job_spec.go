package api

// JobSpec is a job file with its variables and functions evaluated. website/docs/job-file.md
// describes the fields and their defaults.
type JobSpec struct {
	Name   string      `json:"name" hcl:"name,label"`
	Type   string      `json:"type,omitempty" hcl:"type,optional"`
	Groups []GroupSpec `json:"groups" hcl:"group,block"`
}

// GroupSpec describes equal instances. Flavors, images, networks and security groups are names or ids.
type GroupSpec struct {
	Name        string            `json:"name" hcl:"name,label"`
	Count       *int              `json:"count,omitempty" hcl:"count,optional"`
	Flavor      string            `json:"flavor" hcl:"flavor,optional"`
	Image       string            `json:"image" hcl:"image,optional"`
	Key         string            `json:"key,omitempty" hcl:"key,optional"`
	UserData    string            `json:"user_data,omitempty" hcl:"user_data,optional"`
	OnPartition string            `json:"on_partition,omitempty" hcl:"on_partition,optional"`
	Metadata    map[string]string `json:"metadata,omitempty" hcl:"metadata,optional"`
	Hints       map[string]string `json:"hints,omitempty" hcl:"hints,optional"`
	Tags        []string          `json:"tags,omitempty" hcl:"tags,optional"`
	ConfigDrive bool              `json:"config_drive,omitempty" hcl:"config_drive,optional"`
	RootVolume  int64             `json:"root_volume,omitempty" hcl:"root_volume,optional"` // in GiB
	Networks    []NetworkSpec     `json:"networks,omitempty" hcl:"network,block"`
	Repair      *RepairSpec       `json:"repair,omitempty" hcl:"repair,block"`
}

// NetworkSpec gives each slot of a group a port on a network.
type NetworkSpec struct {
	Name           string   `json:"name" hcl:"name,label"`
	SecurityGroups []string `json:"security_groups,omitzero" hcl:"security_groups,optional"`
}

// RepairSpec says what happens to a guest that fails. Durations are texts such as "15s".
type RepairSpec struct {
	Restarts *int   `json:"restarts,omitempty" hcl:"restarts,optional"`
	Delay    string `json:"delay,omitempty" hcl:"delay,optional"`
	MaxDelay string `json:"max_delay,omitempty" hcl:"max_delay,optional"`
}

// Problem is one mistake in a request.
type Problem struct {
	Path    string `json:"path"` // a JSON pointer, such as /groups/0/flavor
	Message string `json:"message"`
}

// InvalidError is an error response that lists all mistakes of a request.
type InvalidError struct {
	Response *Error
	Problems []Problem
}

func (e *InvalidError) Error() string { return e.Response.Error() }

// Unwrap returns the response, for IsStatus.
func (e *InvalidError) Unwrap() error { return e.Response }
