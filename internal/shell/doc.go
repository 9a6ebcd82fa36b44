// Package shell quotes the arguments of the commands that messages suggest. People paste such commands, and
// the names in them may come from other users. The result means the same in sh, bash, zsh and fish.
//
// The package runs nothing.
package shell
