"""Distributed versions of the `threading` and `queue` classes. Import them from `coordd`."""
