package driver

// ConsoleKind is a graphical or serial console protocol.
type ConsoleKind string

const (
	ConsoleVNC    ConsoleKind = "vnc"
	ConsoleSPICE  ConsoleKind = "spice"
	ConsoleSerial ConsoleKind = "serial"
	ConsoleRDP    ConsoleKind = "rdp"
	ConsoleMKS    ConsoleKind = "mks"
)

// ConsoleEndpointRequest asks where a console listens.
type ConsoleEndpointRequest struct {
	InstanceID string
	Kind       ConsoleKind
}

// ConsoleEndpoint is a TCP address or a unix socket on the host.
type ConsoleEndpoint struct {
	Host     string
	Port     int
	TLSPort  int // 0 is none
	Socket   string
	Password string
	// Preconnection is what an RDP client sends first to choose the guest, such as the id of a virtual machine.
	Preconnection string
}
