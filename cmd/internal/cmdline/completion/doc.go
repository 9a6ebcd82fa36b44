// Package completion generates shell completion scripts. It makes two changes to cobra's scripts:
//
//   - Arguments after -- are completed as a separate command.
//   - Completion is disabled if the line contains a command substitution such as $(...). Cobra's
//     scripts evaluate the line, so they would otherwise execute the embedded command.
package completion
