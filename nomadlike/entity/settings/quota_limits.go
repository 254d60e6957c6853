package settings

// QuotaLimits are the limits of a quota. -1 means no limit. Their names and defaults are those of
// Nova.
type QuotaLimits struct {
	Instances          int64 `codec:"inst"`
	Cores              int64 `codec:"cores"`
	MemoryMiB          int64 `codec:"ram"`
	MetadataItems      int64 `codec:"meta"`
	KeyPairs           int64 `codec:"keys"`
	ServerGroups       int64 `codec:"sg"`
	ServerGroupMembers int64 `codec:"sgm"`
	InjectedFiles      int64 `codec:"ifiles"`
	InjectedFileBytes  int64 `codec:"ibytes"`
	InjectedPathBytes  int64 `codec:"ipath"`
}

// DefaultQuotaLimits returns Nova's default limits.
func DefaultQuotaLimits() QuotaLimits {
	return QuotaLimits{Instances: 10, Cores: 20, MemoryMiB: 51200, MetadataItems: 128, KeyPairs: 100, ServerGroups: 10,
		ServerGroupMembers: 10, InjectedFiles: 5, InjectedFileBytes: 10240, InjectedPathBytes: 255}
}

// UnlimitedQuota returns limits for a project without quota. Limits on the size of a single request
// remain.
func UnlimitedQuota() QuotaLimits {
	return QuotaLimits{-1, -1, -1, 128, -1, -1, -1, 5, 10240, 255}
}

// NetworkQuotas are the names of the network limits in Nova's quota API. They are stored and
// returned, but not enforced.
var NetworkQuotas = []string{"fixed_ips", "floating_ips", "security_group_rules", "security_groups"}

// QuotaNames returns the API names of the enforced limits, sorted.
func QuotaNames() []string {
	return []string{"cores", "injected_file_content_bytes", "injected_file_path_bytes", "injected_files", "instances",
		"key_pairs", "metadata_items", "ram",
		"server_group_members", "server_groups"}
}

// Limit returns a pointer to the limit with the given API name, or nil.
func (l *QuotaLimits) Limit(name string) *int64 {
	switch name {
	case "instances":
		return &l.Instances
	case "cores":
		return &l.Cores
	case "ram":
		return &l.MemoryMiB
	case "metadata_items":
		return &l.MetadataItems
	case "key_pairs":
		return &l.KeyPairs
	case "server_groups":
		return &l.ServerGroups
	case "server_group_members":
		return &l.ServerGroupMembers
	case "injected_files":
		return &l.InjectedFiles
	case "injected_file_content_bytes":
		return &l.InjectedFileBytes
	case "injected_file_path_bytes":
		return &l.InjectedPathBytes
	}
	return nil
}

// Apply sets the limits in set, which has them by their API names. It ignores unknown names.
func (l *QuotaLimits) Apply(set map[string]int64) {
	// order-free: each name sets a different limit
	for name, v := range set {
		if p := l.Limit(name); p != nil {
			*p = v
		}
	}
}
