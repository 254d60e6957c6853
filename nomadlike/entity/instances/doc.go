// Package instances has the entities of the Compute service: instances with their operations,
// evaluations, claims and migrations, hosts and aggregates, flavors, keypairs, server groups and
// quotas. Each file has one entity.
//
// The commands that start, place and finish operations are in package commands below it, because
// they need the step tables (nomadlike/work/operation) and the scheduler, which read these entities.
package instances
