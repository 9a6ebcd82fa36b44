"""The classes for threads, with the names and meanings of `threading` and `queue`. Import them from `coordd`."""
