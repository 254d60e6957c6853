package api

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
)

// JobSpec is a job file with its variables and functions evaluated. website/docs/job-file.md
// describes the fields and their defaults. Durations are texts such as "15s".
type JobSpec struct {
	Name          string             `json:"name" hcl:"name,label"`
	Type          string             `json:"type,omitempty" hcl:"type,optional"`
	Periodic      *PeriodicSpec      `json:"periodic,omitempty" hcl:"periodic,block"`
	Parameterized *ParameterizedSpec `json:"parameterized,omitempty" hcl:"parameterized,block"`
	Groups        []GroupSpec        `json:"groups" hcl:"group,block"`
	Source        *JobSource         `json:"source,omitempty"`
}

// JobSource is the file that a JobSpec was made from. The cluster keeps it for members, and does not evaluate it.
type JobSource struct {
	Text      string            `json:"text,omitempty"`
	Variables map[string]string `json:"variables,omitempty"` // as for -var, without the sensitive ones
	Omitted   []string          `json:"omitted,omitempty"`   // the sensitive ones that do not have their default
	// Sensitive has the hexadecimal SHA-256 of each text in the spec that plans and history must hide.
	Sensitive []string `json:"sensitive,omitempty"`
}

// PeriodicSpec starts runs of a batch job at the times of a cron expression.
type PeriodicSpec struct {
	Cron     string `json:"cron" hcl:"cron,optional"`
	TimeZone string `json:"time_zone,omitempty" hcl:"time_zone,optional"`
	Overlap  bool   `json:"overlap,omitempty" hcl:"overlap,optional"`
}

// ParameterizedSpec describes what DispatchJob may give to a run of a batch job.
type ParameterizedSpec struct {
	Required []string          `json:"required,omitempty" hcl:"required,optional"`
	Defaults map[string]string `json:"defaults,omitempty" hcl:"defaults,optional"`
	Payload  bool              `json:"payload,omitempty" hcl:"payload,optional"`
}

// GroupSpec describes equal instances. Flavors, images, networks, security groups and volume types are
// names or ids.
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
	Backup      string            `json:"backup,omitempty" hcl:"backup,optional"`           // name of a backup policy
	After       []string          `json:"after,omitempty" hcl:"after,optional"`
	Networks    []NetworkSpec     `json:"networks,omitempty" hcl:"network,block"`
	Volumes     []VolumeSpec      `json:"volumes,omitempty" hcl:"volume,block"`
	Constraints []ConstraintSpec  `json:"constraints,omitempty" hcl:"constraint,block"`
	Affinities  []AffinitySpec    `json:"affinities,omitempty" hcl:"affinity,block"`
	Spreads     []SpreadSpec      `json:"spreads,omitempty" hcl:"spread,block"`
	Checks      []CheckSpec       `json:"checks,omitempty" hcl:"check,block"`
	Balancers   []BalancerSpec    `json:"balancers,omitempty" hcl:"balancer,block"`
	Budget      *BudgetSpec       `json:"budget,omitempty" hcl:"budget,block"`
	Update      *UpdateSpec       `json:"update,omitempty" hcl:"update,block"`
	Repair      *RepairSpec       `json:"repair,omitempty" hcl:"repair,block"`
	Batch       *BatchSpec        `json:"batch,omitempty" hcl:"batch,block"`
	Command     Command           `json:"command,omitzero" hcl:"command,optional"`
	User        string            `json:"user,omitempty" hcl:"user,optional"`
	Env         map[string]string `json:"env,omitempty" hcl:"env,optional"`
	Files       []FileSpec        `json:"files,omitempty" hcl:"file,block"`
}

// Command is a program with its arguments. In JSON it may also be a text for ShellCommand.
type Command []string

// ShellCommand returns the command that gives a text to the guest's shell.
func ShellCommand(text string) Command { return Command{"/bin/sh", "-c", text} }

// UnmarshalJSON reads a list or a text.
func (c *Command) UnmarshalJSON(text []byte) error {
	if !strings.HasPrefix(string(text), `"`) {
		return json.Unmarshal(text, (*[]string)(c))
	}
	var line string
	err := json.Unmarshal(text, &line)
	*c = ShellCommand(line)
	return err
}

// FileSpec is a file in each guest of a group. It has either Content or Secret.
type FileSpec struct {
	Path     string  `json:"path" hcl:"path,label"`
	Content  *string `json:"content,omitempty" hcl:"content,optional"`
	Secret   string  `json:"secret,omitempty" hcl:"secret,optional"`
	Mode     string  `json:"mode,omitempty" hcl:"mode,optional"` // octal
	Owner    string  `json:"owner,omitempty" hcl:"owner,optional"`
	OnChange string  `json:"on_change,omitempty" hcl:"on_change,optional"`
}

// NetworkSpec gives each slot of a group a port on a network.
type NetworkSpec struct {
	Name           string   `json:"name" hcl:"name,label"`
	SecurityGroups []string `json:"security_groups,omitzero" hcl:"security_groups,optional"`
	FloatingIP     string   `json:"floating_ip,omitempty" hcl:"floating_ip,optional"` // an external network
	Addresses      []string `json:"addresses,omitempty" hcl:"addresses,optional"`     // by the index of the slot
}

// VolumeSpec gives each slot of a group a volume.
type VolumeSpec struct {
	Name string `json:"name" hcl:"name,label"`
	Size int64  `json:"size" hcl:"size,optional"` // in GiB
	Type string `json:"type,omitempty" hcl:"type,optional"`
}

// ConstraintSpec limits the hosts of a group by an attribute: zone, trait or label.KEY.
type ConstraintSpec struct {
	Attribute string   `json:"attribute" hcl:"attribute,label"`
	Values    []string `json:"values,omitempty" hcl:"values,optional"`
	Not       bool     `json:"not,omitempty" hcl:"not,optional"`
}

// AffinitySpec prefers or avoids hosts by an attribute, as in ConstraintSpec.
type AffinitySpec struct {
	Attribute string   `json:"attribute" hcl:"attribute,label"`
	Values    []string `json:"values,omitempty" hcl:"values,optional"`
	Weight    *int     `json:"weight,omitempty" hcl:"weight,optional"`
}

// SpreadSpec distributes the slots of a group over the values of an attribute: host, zone or label.KEY.
type SpreadSpec struct {
	Attribute string `json:"attribute" hcl:"attribute,label"`
	Max       int    `json:"max,omitempty" hcl:"max,optional"`
}

// BalancerSpec is a port at which a load balancer serves the available slots of a group.
type BalancerSpec struct {
	Name       string `json:"name" hcl:"name,label"`
	Port       int    `json:"port" hcl:"port,optional"`
	To         int    `json:"to,omitempty" hcl:"to,optional"`                   // the port of the slots; 0 is Port
	Protocol   string `json:"protocol,omitempty" hcl:"protocol,optional"`       // tcp, http or https
	FloatingIP string `json:"floating_ip,omitempty" hcl:"floating_ip,optional"` // an external network
	Drain      string `json:"drain,omitempty" hcl:"drain,optional"`
}

// CheckSpec is a test that a guest must pass to be available.
type CheckSpec struct {
	Name     string `json:"name" hcl:"name,label"`
	Port     int    `json:"port" hcl:"port,optional"`
	Path     string `json:"path,omitempty" hcl:"path,optional"`
	TLS      bool   `json:"tls,omitempty" hcl:"tls,optional"`
	Interval string `json:"interval,omitempty" hcl:"interval,optional"`
	Timeout  string `json:"timeout,omitempty" hcl:"timeout,optional"`
	Failures *int   `json:"failures,omitempty" hcl:"failures,optional"`
}

// Amount is a number of slots, such as "2", or a percentage of the count, such as "25%". In JSON it may
// also be a number.
type Amount string

// UnmarshalJSON reads a text or a number.
func (a *Amount) UnmarshalJSON(text []byte) error {
	if strings.HasPrefix(string(text), `"`) {
		return json.Unmarshal(text, (*string)(a))
	}
	return json.Unmarshal(text, (*json.Number)(a))
}

// BudgetSpec limits what updates and drains do to a group at one time.
type BudgetSpec struct {
	MaxUnavailable Amount `json:"max_unavailable,omitempty" hcl:"max_unavailable,optional"`
	MaxSurge       Amount `json:"max_surge,omitempty" hcl:"max_surge,optional"`
}

// UpdateSpec says how a deployment changes a group.
type UpdateSpec struct {
	Canary           int    `json:"canary,omitempty" hcl:"canary,optional"`
	AutoPromote      bool   `json:"auto_promote,omitempty" hcl:"auto_promote,optional"`
	AutoRevert       *bool  `json:"auto_revert,omitempty" hcl:"auto_revert,optional"`
	MinHealthyTime   string `json:"min_healthy_time,omitempty" hcl:"min_healthy_time,optional"`
	HealthyDeadline  string `json:"healthy_deadline,omitempty" hcl:"healthy_deadline,optional"`
	ProgressDeadline string `json:"progress_deadline,omitempty" hcl:"progress_deadline,optional"`
	Allow            string `json:"allow,omitempty" hcl:"allow,optional"`
}

// RepairSpec says what happens to a guest that fails.
type RepairSpec struct {
	Restarts       *int   `json:"restarts,omitempty" hcl:"restarts,optional"`
	UnhealthyAfter string `json:"unhealthy_after,omitempty" hcl:"unhealthy_after,optional"`
	LostAfter      string `json:"lost_after,omitempty" hcl:"lost_after,optional"`
	Delay          string `json:"delay,omitempty" hcl:"delay,optional"`
	MaxDelay       string `json:"max_delay,omitempty" hcl:"max_delay,optional"`
}

// BatchSpec says how the slots of a run are executed.
type BatchSpec struct {
	Timeout       string `json:"timeout,omitempty" hcl:"timeout,optional"`
	Retries       int    `json:"retries,omitempty" hcl:"retries,optional"`
	Parallel      *int   `json:"parallel,omitempty" hcl:"parallel,optional"`
	RequireResult bool   `json:"require_result,omitempty" hcl:"require_result,optional"`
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

// JobFile is the text of a job file, with the values of its variables.
type JobFile struct {
	Text      string            `json:"text"`
	Variables map[string]string `json:"variables,omitempty"`
}

// ParsedJob is a JobFile as the API takes it.
type ParsedJob struct {
	Name string  `json:"name"`
	Job  JobSpec `json:"job"`
}

// ParseJob converts a job file that has only literal values and variables. It changes nothing.
func (c *Client) ParseJob(ctx context.Context, file JobFile) (parsed ParsedJob, err error) {
	err = c.Call(ctx, http.MethodPut, "/v1/job-file", file, &parsed)
	return parsed, err
}
