package volumes

// StoreInfo is what a store reports about itself.
type StoreInfo struct {
	Kind     string `codec:"k"` // local or fake
	TotalGiB int64  `codec:"t"`
	FreeGiB  int64  `codec:"f"` // without the reserve
	// Replicates says that a volume can have copies on several hosts.
	Replicates bool `codec:"r,omitempty"`
}
