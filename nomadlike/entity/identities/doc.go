// Package identities has the entities of the Identity service: users, groups, projects, domains,
// roles and what they are granted, credentials, trusts, token keys, limits and the service catalog.
//
// Each file has one entity, from top to bottom: the stored type and its requests, the table, the
// queries, the commands that change it.
package identities
