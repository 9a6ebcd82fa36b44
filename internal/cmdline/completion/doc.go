// Package completion writes the scripts with which shells complete the words of a command. They are cobra's,
// with two changes: the words after -- are completed as those of another command, and a line that contains
// commands, such as $(...), is not completed, because cobra's scripts evaluate the line and would run them.
package completion
