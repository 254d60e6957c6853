// Package commands has the log entry types that change instances and hosts: they begin operations,
// place instances, take in what hosts report, and book claims and quotas with it.
package commands
