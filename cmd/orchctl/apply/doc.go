// Package apply implements 'orchctl apply', which turns spec files and Compose files into running
// services. No service or volume changes before the confirmation. Other commands apply their specs with Specs.
//
// Start reading at applier.run in steps.go. The steps are:
//
//  1. lock.go locks the projects.
//  2. convert.go turns the files into specs. project.go and name*.go give them their project and their names.
//     select.go keeps the services that the command names.
//  3. check*.go refuse what cannot work, and volume_*.go choose the data of new volumes.
//  4. image_build.go builds and pushes the images, or image_promote.go takes those of another project.
//  5. plan.go asks the cluster for the plans, and plan_table.go prints them. prune.go adds the deletions.
//     written_files.go refuses to replace containers whose files would be lost.
//  6. confirm.go asks the user.
//  7. checkpoint.go takes a checkpoint of the volumes.
//  8. apply.go sends the changes, as one deployment of each project (deployment.go).
//  9. wait.go waits for the rolling updates, and atomic.go rolls back after a failure.
//
// A preview, a rehearsal and a take-over replace some of these steps, through the interface in target.go.
// store_for_run.go uses a few of them for 'orchctl run'.
package apply
