package api

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
)

// Instance is a virtual machine. In addition to the Compute API it has the current operation and
// the reasons for which hosts were rejected when it was placed.
type Instance struct {
	ID          string            `json:"id"`
	Name        string            `json:"name"`
	ProjectID   string            `json:"project_id"`
	UserID      string            `json:"user_id"`
	VMState     string            `json:"vm_state"`
	TaskState   string            `json:"task_state"`
	PowerState  int               `json:"power_state"`
	PowerReason string            `json:"power_reason,omitempty"` // why the guest changed its state by itself
	Fault       *Fault            `json:"fault"`
	Progress    int               `json:"progress"`
	Flavor      Flavor            `json:"flavor"`
	ImageID     string            `json:"image_id"`
	KeyName     string            `json:"key_name"`
	Metadata    map[string]string `json:"metadata"`
	Tags        []string          `json:"tags"`
	Zone        string            `json:"zone"`
	Locked      bool              `json:"locked"`
	OnPartition string            `json:"on_partition"`      // keep or stop
	HostID      string            `json:"host_id,omitempty"` // like Host and HostStatus only for administrators
	Host        string            `json:"host,omitempty"`
	HostStatus  string            `json:"host_status,omitempty"`
	Generation  uint64            `json:"generation"`
	OperationID string            `json:"operation_id"` // of the running operation
	Operation   *Operation        `json:"operation,omitempty"`
	Hardware    *InstanceHardware `json:"hardware,omitempty"` // only for administrators
	Explanation *Explanation      `json:"explanation,omitempty"`
	CreatedAt   Time              `json:"created_at"`
	UpdatedAt   Time              `json:"updated_at"`
	LaunchedAt  Time              `json:"launched_at"`
	DeletedAt   Time              `json:"deleted_at"`
	CreateIndex uint64            `json:"create_index"`
	ModifyIndex uint64            `json:"modify_index"`
	// Addresses has the fixed addresses, then the floating ones. Events leave it out, and FloatingIPs too.
	Addresses   []string `json:"addresses,omitzero"`
	FloatingIPs []string `json:"floating_ips,omitzero"`
	// DeviceProperties are the image properties that ChangeImageProperties can set. Lists leave them out.
	DeviceProperties map[string]string `json:"device_properties,omitempty"`
	// HostDown says that its host is down or forced down, so that its states are only the last known ones.
	HostDown bool `json:"host_down,omitempty"`
	// RootDevice is the name of its root disk, such as /dev/vda. Lists leave it out.
	RootDevice string `json:"root_device,omitempty"`
	// Simulated is set on a host of the fake driver, where no guest runs. Lists leave it out.
	Simulated bool `json:"simulated,omitempty"`
	// Job is the job whose slot has the instance. Lists leave it out.
	Job string `json:"job,omitempty"`
	// SSHTunnel says that the caller can reach the guest by /v1/instances/{id}/ssh. Lists leave it out.
	SSHTunnel bool `json:"ssh_tunnel,omitempty"`
}

// Fault is the reason for an instance's error state.
type Fault struct {
	Code    int    `json:"code"`
	Message string `json:"message"`
	Details string `json:"details,omitempty"`
	At      Time   `json:"at"`
}

// Flavor is an instance's size.
type Flavor struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	VCPUs     int    `json:"vcpus"`
	MemoryMiB int64  `json:"memory_mib"`
	RootGiB   int64  `json:"root_gib"`
}

// Explanation is the result of the latest placement of an instance: how many hosts each filter
// rejected.
type Explanation struct {
	Hosts   int       `json:"hosts"`
	Refused []Refusal `json:"refused"`
}

// Refusal is the number of hosts that one filter rejected.
type Refusal struct {
	Filter  string `json:"filter"`
	Count   int    `json:"count"`
	Example string `json:"example,omitempty"` // a host, for administrators
}

// InstanceFilter selects instances. The zero value selects all of the token's project.
type InstanceFilter struct {
	Name        string
	Host        string // name or id; for administrators
	AllProjects bool   // for administrators
	HostDown    bool   // only those with Instance.HostDown
}

// Instances returns the instances that match the filter.
func (c *Client) Instances(ctx context.Context, f InstanceFilter) ([]Instance, error) {
	query := url.Values{}
	for key, value := range map[string]string{"name": f.Name, "host": f.Host} {
		if value != "" {
			query.Set(key, value)
		}
	}
	if f.AllProjects {
		query.Set("all_projects", "true")
	}
	if f.HostDown {
		query.Set("host_down", "true")
	}
	return list[Instance](ctx, c, "/v1/instances", query, "instances")
}

// Instance returns an instance by its id.
func (c *Client) Instance(ctx context.Context, id string) (instance Instance, err error) {
	return instance, c.get(ctx, "/v1/instances/"+url.PathEscape(id), nil, &instance)
}

// WaitInstance waits until an instance has no work in progress, such as its build, a stop or its deletion, and
// returns it. It is an error if the instance is then in the state error. Other work that fails is undone, so check
// VMState.
func (c *Client) WaitInstance(ctx context.Context, id string) (Instance, error) {
	read := func(c *Client) (Instance, error) { return c.Instance(ctx, id) }
	i, err := await(ctx, c, read, func(i Instance) bool { return i.OperationID == "" && i.TaskState == "" })
	i.ID = id
	if err == nil && i.VMState == "error" {
		err = fmt.Errorf("instance %s has failed: %s", id, cmp.Or(i.Fault, &Fault{Message: "it has no fault"}).Message)
	}
	return i, err
}

// SSHURL returns the URL of a WebSocket to port 22 of a guest in the agent's own region. Open it with the header
// X-Auth-Token.
func (c *Client) SSHURL(id string) string {
	return c.Address() + "/v1/instances/" + url.PathEscape(id) + "/ssh"
}

// ChangeImageProperties sets image properties, such as hw_machine_type, for the next start of a stopped
// or shelved instance. An empty value removes a property. For administrators.
func (c *Client) ChangeImageProperties(ctx context.Context, id string, changes map[string]string) error {
	body, _ := json.Marshal(map[string]any{"changes": changes}) // strings cannot fail
	return c.putInstance(ctx, id, "image-properties", body)
}

// RefreshVolume has the next start of a stopped or shelved instance get a new attachment for a volume of
// an external Cinder. For administrators.
func (c *Client) RefreshVolume(ctx context.Context, id, volumeID string) error {
	return c.putInstance(ctx, id, "volumes/"+url.PathEscape(volumeID)+"/refresh", nil)
}

// putInstance sends a request below an instance, whose answer has no body.
func (c *Client) putInstance(ctx context.Context, id, path string, body []byte) error {
	response, err := c.do(ctx, http.MethodPut, "/v1/instances/"+url.PathEscape(id)+"/"+path, nil, body)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// UnprotectInstance lifts the protection against stops and deletion that the EC2 API has given an instance.
func (c *Client) UnprotectInstance(ctx context.Context, id string) error {
	return c.remove(ctx, "/v1/instances/"+url.PathEscape(id)+"/protection", false)
}
