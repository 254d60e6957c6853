package volumes

// ConnectionInfo says how a host reaches an external volume. It may have a password: never store or log it.
type ConnectionInfo struct {
	RBD      *RBDInfo   `codec:"rbd,omitempty"`
	ISCSI    *ISCSIInfo `codec:"iscsi,omitempty"`
	SMB      *SMBInfo   `codec:"smb,omitempty"`
	NFS      *NFSInfo   `codec:"nfs,omitempty"`
	NVMe     *NVMeInfo  `codec:"nvme,omitempty"`
	ReadOnly bool       `codec:"ro,omitempty"`
	Limits   Limits     `codec:"l"`
}

// Made reports whether the connection exists. If not, the host must ask again.
func (c *ConnectionInfo) Made() bool {
	return c.RBD != nil || c.ISCSI != nil || c.SMB != nil || c.NFS != nil || c.NVMe != nil
}

// RBDInfo names an image in a Ceph cluster. The host has the key.
type RBDInfo struct {
	Monitors   []string `codec:"m"` // host:port
	Pool       string   `codec:"p"`
	Image      string   `codec:"i"`
	User       string   `codec:"u,omitempty"` // "" without authentication
	SecretUUID string   `codec:"s,omitempty"`
}

// ISCSIInfo names a logical unit of an iSCSI target.
type ISCSIInfo struct {
	Portal   string `codec:"p"` // host:port
	IQN      string `codec:"q"`
	LUN      int    `codec:"l"`
	User     string `codec:"u,omitempty"` // for CHAP
	Password string `codec:"pw,omitempty"`
	// Paths are all ways to the unit, if the service names several.
	Paths []ISCSIPath `codec:"paths,omitempty"`
}

// ISCSIPath is one way to a logical unit.
type ISCSIPath struct {
	Portal string `codec:"p"` // host:port
	IQN    string `codec:"q"`
	LUN    int    `codec:"l"`
}

// NVMeInfo names a namespace of an NVMe subsystem that is reached over TCP.
type NVMeInfo struct {
	Portals []string `codec:"p"` // IP address:port
	NQN     string   `codec:"q"`
	HostNQN string   `codec:"h,omitempty"` // "" for the host's own
	// One of these identifies the namespace.
	UUID  string `codec:"u,omitempty"`
	NGUID string `codec:"g,omitempty"`
	NSID  uint32 `codec:"n,omitempty"`
}

// NFSInfo names a disk file on an NFS server.
type NFSInfo struct {
	Server string `codec:"s"`
	Path   string `codec:"p"`
	Format string `codec:"t"`
}

// SMBInfo names a disk file on a Windows share.
type SMBInfo struct {
	Share    string `codec:"s"` // \\server\share
	File     string `codec:"f"`
	Format   string `codec:"t"`
	User     string `codec:"u,omitempty"`
	Password string `codec:"pw,omitempty"`
}

// The attributes of a host that complete its Connector, if its driver names them.
const (
	AttributeOSType    = "connector_os_type"
	AttributePlatform  = "connector_platform"
	AttributeMultipath = "connector_multipath" // "true", or absent
	// AttributeNQN is the host's name in NVMe. Only a host that has it can read ConnectionInfo.NVMe.
	AttributeNQN           = "connector_nqn"
	AttributeNVMeHostID    = "connector_nvme_hostid"
	AttributeNVMeMultipath = "connector_nvme_native_multipath" // "true" or "false"
)
