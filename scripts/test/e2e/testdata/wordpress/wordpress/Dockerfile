ARG BASE
FROM $BASE
COPY config-default.php /etc/wordpress/
COPY site.conf /etc/apache2/sites-available/000-default.conf
COPY entrypoint.sh /
EXPOSE 80
STOPSIGNAL SIGWINCH
ENTRYPOINT ["sh", "/entrypoint.sh"]
