// Package completion generates shell completion scripts. It makes two changes to cobra's scripts:
//
//   - Arguments after -- are completed as a separate command.
//   - Lines containing command substitutions, such as $(...), are not completed. Cobra's scripts
//     evaluate the line and would otherwise execute them.
package completion
