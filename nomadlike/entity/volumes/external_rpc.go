package volumes

// ConnectionInfo says how a host reaches an external volume. It may have a password: never store or log it.
type ConnectionInfo struct {
	RBD      *RBDInfo   `codec:"rbd,omitempty"`
	ISCSI    *ISCSIInfo `codec:"iscsi,omitempty"`
	SMB      *SMBInfo   `codec:"smb,omitempty"`
	NFS      *NFSInfo   `codec:"nfs,omitempty"`
	ReadOnly bool       `codec:"ro,omitempty"`
	Limits   Limits     `codec:"l"`
}

// Made reports whether the connection exists. If not, the host must ask again.
func (c *ConnectionInfo) Made() bool {
	return c.RBD != nil || c.ISCSI != nil || c.SMB != nil || c.NFS != nil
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
)
