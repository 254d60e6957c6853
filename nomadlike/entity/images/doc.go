// Package images has the entities of the Image service: images, their members, and the tasks that
// import their data. Each file has one entity: the stored type and its requests, the table, the
// queries, the commands.
package images
