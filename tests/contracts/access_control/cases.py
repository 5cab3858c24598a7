"""The classes with which access_control/NAME.py describes who may reach a server.  It declares these names:

every_port           gets the server and a folder, and returns the settings that open all ports; "tls" is in the
                     purpose of a port with TLS
SMUGGLED             {purpose of a port: (request, a part of its answer when it is carried out for the first time)}
UNGUARDED            {(purpose of a port, path): reason} for what a web page may ask for; the path "*" means all
RIGHTS               a `Rights`, or an `Exempt`
SECRETS              a `Secrets`
"""

from dataclasses import dataclass, field

CANARY = "canary-7c1f0b3e9a"
"""The password that a test looks for in files."""


@dataclass(frozen=True)
class Use:
    """What a client does with a right, on one connection.

    works       finishes the use, and returns whether the server allowed it
    take_away   returns when the server says that the right is gone
    begin       starts what goes on while the right is taken away, such as a blocked command
    """

    works: object
    take_away: object
    begin: object = lambda: None


@dataclass(frozen=True)
class Rights:
    """All forms of rights that a server has.

    fixture   returns the server, which has not been started
    grants    {name: function}; the function gets the server, and returns a context manager for a `Use`
    kept      {patterns for names: sentence} for the rights that stay; the sentence is in the server's reference
    """

    fixture: object
    grants: dict
    kept: dict = field(default_factory=dict)


@dataclass(frozen=True)
class Secrets:
    """How a server gets secrets.  Each option that its table calls secret is set to CANARY, unless `settings` has it.

    settings   gets the server, and returns further settings
    write      makes the server write secrets, and returns the texts other than CANARY that must stay private
    files      the number of files that have a secret then, at least
    fixture    replaces the fixture in the table of servers
    """

    settings: object = lambda server: {}
    write: object = lambda server: ()
    files: int = 0
    fixture: object = None
