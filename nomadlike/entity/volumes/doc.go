// Package volumes has the entities of the Block Storage service: volumes, snapshots, attachments,
// types, quotas and the stores of hosts. It never touches data.
//
// A command that needs work on data appends a Job to the volume. The host of the volume's engine
// receives it in an Assignment, executes it and reports the outcome. A job ends in every case: if
// its host is lost, another host takes it over or it fails with a Message.
//
// The Layout of a volume says where its data is and who may write it. Its generation rises whenever
// a host loses that right, and stores refuse lower generations.
package volumes
