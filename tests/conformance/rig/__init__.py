"""A site with one model instrument behind each driver, on a private network whose cables can be
pulled.
"""
