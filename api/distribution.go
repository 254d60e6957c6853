package api

// Distribution is a cloud image that `kilonova image create` knows by a short name.
type Distribution struct {
	Name       string            `json:"name"`
	Root       string            `json:"root"` // the beginning of both URLs, which a mirror replaces
	URL        string            `json:"url"`
	SumsURL    string            `json:"sums_url"`
	DiskFormat string            `json:"disk_format"`
	MinDiskGiB int               `json:"min_disk_gib"`
	MinRAMMiB  int               `json:"min_ram_mib"`
	Properties map[string]string `json:"properties"`
}
