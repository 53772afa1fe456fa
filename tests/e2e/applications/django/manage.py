"""Runs Django's commands, such as the scheduled job of the manual. Each container has its own database."""

import sys

import shop  # noqa: F401
from django.core.management import call_command, execute_from_command_line

call_command("migrate", verbosity=0)
execute_from_command_line(sys.argv)
print("cleared")
