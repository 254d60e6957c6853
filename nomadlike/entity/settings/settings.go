package settings

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ClusterSettings has the settings of the whole cluster. There is one record.
type ClusterSettings struct {
	structs.Meta
	ClusterID string `codec:"id"`
	Region    string `codec:"region"`
	// Format is the version of the log and snapshot format that all servers can read. It never
	// decreases.
	Format       fsm.Format `codec:"format"`
	Bootstrapped bool       `codec:"boot"` // the first administrator was created
	// RolesImply is set after the default implied roles were created, so that they are not created
	// again after an administrator has removed them.
	RolesImply bool         `codec:"imply,omitempty"`
	CreatedAt  structs.Time `codec:"created"`

	// Overcommit ratios: the capacity of a host is (total - reserved) * ratio.
	CPURatio    float64 `codec:"cpur"`
	MemoryRatio float64 `codec:"memr"`
	DiskRatio   float64 `codec:"diskr"`

	Filters      []string           `codec:"filters"` // names of the host filters in order; empty selects the defaults
	Weights      map[string]float64 `codec:"weights"` // multipliers by weigher; missing ones have their defaults
	DefaultQuota QuotaLimits        `codec:"quota"`

	// multipliers by host metric; empty disables the metrics weigher
	MetricWeights map[string]float64 `codec:"mw,omitempty"`
	// MetricsOptional allows instances on hosts without a metric of MetricWeights.
	MetricsOptional bool     `codec:"mo,omitempty"`
	MetricMissing   *float64 `codec:"mm,omitempty"` // weight of such a host; nil selects the default

	// StopOnPartition makes stop the default partition policy of new instances.
	StopOnPartition bool `codec:"pstop,omitempty"`
	// RestartAfterFence has the leader evacuate the instances of a fenced host whose data survives.
	RestartAfterFence bool `codec:"raf,omitempty"`
	// PCIAliases has the devices that flavors can ask for, by name.
	PCIAliases map[string][]hardware.Selector `codec:"pci,omitempty"`

	// IsolatedImages run only on the IsolatedHosts, which take no other image unless SharedIsolatedHosts
	// is set. Hosts are named, and images have their ids.
	IsolatedHosts       []string `codec:"isoh,omitempty"`
	IsolatedImages      []string `codec:"isoi,omitempty"`
	SharedIsolatedHosts bool     `codec:"isos,omitempty"`
	// CustomFilters has the operator's expressions by name. A host must make all of them true.
	CustomFilters map[string]string `codec:"cf,omitempty"`
	// ImagePropertyWeights has the properties that ImagePropertiesWeigher counts; empty counts each once.
	ImagePropertyWeights map[string]float64 `codec:"ipw,omitempty"`
	// HostSubsetSize is the number of best hosts of which the scheduler takes any; 0 is 1.
	HostSubsetSize int `codec:"subset,omitempty"`
	// MaxAttempts is the number of hosts on which an operation is tried; 0 selects the default.
	MaxAttempts int `codec:"attempts,omitempty"`
}

// ClusterSettingsKey is the id of the only record.
const ClusterSettingsKey = "cluster"

// DefaultClusterSettings returns the settings of a new cluster. The proposer must add the id, the
// time and the format. Old logs have entries that were applied without settings, in fsm.FormatFirst.
func DefaultClusterSettings() ClusterSettings {
	return ClusterSettings{Region: "RegionOne", Format: fsm.FormatFirst, CPURatio: 4, MemoryRatio: 1, DiskRatio: 1,
		DefaultQuota: DefaultQuotaLimits()}
}

// ClusterSettingsRequest replaces the settings. With OnlyIfAbsent it does nothing if there are any.
type ClusterSettingsRequest struct {
	Settings     ClusterSettings `codec:"s"`
	OnlyIfAbsent bool            `codec:"a"`
}

var clusterTable = state.NewTable("cluster", func(*ClusterSettings) []string { return []string{ClusterSettingsKey} })

// GetClusterSettings returns the stored settings, or the defaults if there are none.
func GetClusterSettings(r state.Reader) *ClusterSettings {
	if s := clusterTable.Get(r, ClusterSettingsKey); s != nil {
		return s
	}
	d := DefaultClusterSettings()
	return &d
}

// HasClusterSettings reports whether settings are stored.
func HasClusterSettings(r state.Reader) bool {
	return clusterTable.Get(r, ClusterSettingsKey) != nil
}

// PutClusterSettings stores the settings.
func PutClusterSettings(t *state.Txn, s *ClusterSettings) { clusterTable.Put(t, s) }

// ClusterSettingsSet replaces the cluster's settings.
var ClusterSettingsSet = fsm.RegisterOnce(1, "cluster-settings-set",
	func(tx *state.Txn, r *ClusterSettingsRequest) (fsm.None, error) {
		if HasClusterSettings(tx) {
			old := GetClusterSettings(tx)
			if r.OnlyIfAbsent {
				return fsm.None{}, nil
			}
			if r.Settings.Format < old.Format {
				return fsm.None{}, structs.Errorf(structs.KindConflict,
					"invalid format %d: the cluster already uses format %d", r.Settings.Format, old.Format)
			}
		}
		PutClusterSettings(tx, &r.Settings)
		return fsm.None{}, nil
	})
