package config

// NoServerOnWindows is the reason why a server is refused there.
const NoServerOnWindows = "a server cannot run on Windows (want servers on Linux, and this machine as a compute " +
	"host by `kilonova join`)"

// onWindows applies the defaults and limits of Windows. It returns false for a server, whose other
// problems do not matter.
func (r *resolver) onWindows() bool {
	c := &r.config.Client
	if r.config.Server.Enabled {
		r.errorf("server.enabled", "%s", NoServerOnWindows)
		return false
	}
	if !r.isSet("client.drivers") {
		c.Drivers = []string{HyperV}
	}
	if c.CPUMetrics {
		r.errorf("client.cpu_metrics", "has no effect on Windows")
	}
	return true
}
