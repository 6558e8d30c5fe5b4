FROM programs
COPY write /www/cgi-bin/
