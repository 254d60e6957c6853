package volumes

// ConnectionInfo says how a host reaches an external volume. If neither RBD nor ISCSI is set, the
// connection is not made yet, and the host must ask again. It may have a password: never store or log it.
type ConnectionInfo struct {
	RBD      *RBDInfo   `codec:"rbd,omitempty"`
	ISCSI    *ISCSIInfo `codec:"iscsi,omitempty"`
	ReadOnly bool       `codec:"ro,omitempty"`
	Limits   Limits     `codec:"l"`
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
}
