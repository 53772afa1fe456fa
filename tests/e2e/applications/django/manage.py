"""Runs Django's commands, such as the scheduled job of the manual. Each container has its own database."""

import sys

from django.core.management import call_command, execute_from_command_line

import shop  # noqa: F401

call_command("migrate", verbosity=0)
execute_from_command_line(sys.argv)
print("cleared")
