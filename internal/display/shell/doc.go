// Package shell quotes arguments for the commands suggested in hints and error messages. Users paste
// these commands into a shell, and the arguments might include names chosen by other users. The quoted
// form has the same meaning in sh, bash, zsh and fish.
//
// The package does not run commands.
package shell
