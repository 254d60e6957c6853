// Package settings has the cluster-wide entities: the cluster's settings, the default quotas, and
// the positions of notification sinks.
package settings
