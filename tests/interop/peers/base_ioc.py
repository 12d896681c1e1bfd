"""Runs a database in an IOC of EPICS base, without its shell."""

import signal
import sys

from epicscorelibs import ioc

ioc.start_ioc(sys.argv[1])
signal.pause()
